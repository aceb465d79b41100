package vitals

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// daemonsPath stores, by unit, the start commands that leave a daemon running. systemd keeps no record of a daemon that has died.
	// The daemons.json of release 0.3.0 is not read, because it may list units that only reloaded.
	daemonsPath = "/var/lib/provisionr-agent/detached.json"
	// lookTimeout limits the inspection of a unit and its parts, and retryAfter is the delay after an inspection has failed.
	lookTimeout = 10 * time.Second
	retryAfter  = 10 * time.Second
	// minRoundInterval is the shortest time between rounds of inspections, because a restart causes a burst of signals.
	minRoundInterval = 20 * time.Millisecond
)

// Change is the notification that the Status of a listed unit has changed.
type Change struct {
	Unit string
	// Repair means that the unit has members that must be started.
	Repair bool
	// Fails means that it has been started and has a failure.
	Fails bool
	// Recovered means that its failure has just cleared.
	Recovered bool
	// Shaky means that any listed unit has only just gone down or come up. Parts are the parts of all listed units.
	Shaky bool
	Parts []string
}

// Monitor tracks the health of the systemd units that the manifest lists. It inspects each together with its parts (see [PartsOf]); a
// unit and its parts are called a family. It is safe for concurrent use.
type Monitor struct {
	host    *host.Host
	changed func(Change)
	wake    chan struct{}

	// signalled has the units that systemd has signalled since the last round.
	signalled sync.Map
	held      atomic.Bool

	mu        sync.Mutex
	machine   string
	listed    map[string]*agentv1.Service
	last      map[string]Status
	histories map[string]*unitHistory
	// tried has the hashes of the files that the agent last tried to start each listed unit with.
	tried map[string]map[string]string
	// daemons is the content of daemonsPath, or nil before it is read.
	daemons map[string]string
	// readings caches [Monitor.Objection] for each listed unit.
	readings map[string]reading
}

// New returns a monitor without units. It calls changed synchronously when an inspection finds a change, so changed must not call the
// monitor.
func New(h *host.Host, changed func(Change)) *Monitor {
	return &Monitor{
		host: h, changed: changed, wake: make(chan struct{}, 1),
		last: map[string]Status{}, histories: map[string]*unitHistory{}, tried: map[string]map[string]string{},
		readings: map[string]reading{},
	}
}

// Followed reports whether the monitor follows a service of the manifest.
func Followed(want *agentv1.Service) bool {
	return want.GetRunning() && !host.IsTemplate(want.GetName())
}

// Set replaces the listed services. The machine's name is for the commands that failures suggest.
func (m *Monitor) Set(machine string, services []*agentv1.Service) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.machine, m.listed = machine, make(map[string]*agentv1.Service, len(services))
	for _, want := range services {
		m.listed[want.GetName()] = want
		m.Touch(want.GetName())
	}
	// Forget the units that are not followed any more, and their parts unless those are followed themselves.
	for name, was := range m.last {
		if Followed(m.listed[name]) {
			continue
		}
		for _, unit := range append(was.parts, name) {
			if !Followed(m.listed[unit]) {
				delete(m.histories, unit)
			}
		}
		delete(m.last, name)
		delete(m.tried, name)
		m.announce(name, false)
	}
}

// Hold sets whether an operator has put the machine on hold. A unit that exits during a hold is treated as stopped, not as crashed,
// unless systemd restarts it.
func (m *Monitor) Hold(held bool) { m.held.Store(held) }

// Touch schedules an inspection of the families of the given units. It does not block.
func (m *Monitor) Touch(units ...string) {
	for _, name := range units {
		m.signalled.Store(name, true)
	}
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// Run looks at families that were touched or are due until ctx ends, and returns nil then.
func (m *Monitor) Run(ctx context.Context) error {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.wake:
		case <-due:
		}
		due = nil
		if next := m.round(ctx); !next.IsZero() {
			due = time.After(time.Until(next))
		}
		time.Sleep(minRoundInterval)
	}
}

// round inspects the families that were touched or are due. It returns when the next round is due, or zero.
func (m *Monitor) round(ctx context.Context) (next time.Time) {
	touched := make(map[string]bool)
	for name := range m.signalled.Range {
		m.signalled.Delete(name)
		touched[name.(string)] = true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, want := range m.listed {
		if !Followed(want) {
			continue
		}
		s := m.last[name]
		due := !s.due.IsZero() && !time.Now().Before(s.due)
		if due || touched[name] || slices.ContainsFunc(s.parts, func(part string) bool { return touched[part] }) {
			if _, err := m.look(ctx, name); err != nil {
				// Only retry here. The error is reported when the agent verifies its services, which calls Look.
				s.due = time.Now().Add(retryAfter)
				m.last[name] = s
			}
		}
		next = times.Earliest(next, m.last[name].due)
	}
	return next
}

// Look queries systemd and returns the current status of a unit and its parts.
func (m *Monitor) Look(ctx context.Context, name string) (Status, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.Touch() // the next look may be due earlier
	return m.look(ctx, name)
}

// Down returns Status.Down. It asks systemd only to confirm that something is down.
func (m *Monitor) Down(ctx context.Context, name string) ([]string, error) {
	m.mu.Lock()
	suspect := len(m.last[name].Down) > 0
	m.mu.Unlock()
	if !suspect {
		return nil, nil
	}
	s, err := m.Look(ctx, name)
	return s.Down, err
}

// Loops reports whether the last look found a crash loop in a listed unit's family.
func (m *Monitor) Loops(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last[name].Loops()
}

// QuietSince reports whether a unit and its parts are known not to have started, stopped or reloaded after a time. It does not ask
// systemd.
func (m *Monitor) QuietSince(name string, since time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, followed := m.last[name]
	return followed && last.changed.Before(since)
}

func (m *Monitor) look(ctx context.Context, name string) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	now := time.Now()
	family, err := m.inspectFamily(ctx, name, now)
	if err != nil {
		return Status{}, err
	}
	m.saveDaemons(family)
	current, previous := m.familyStatus(ctx, family, now), m.last[name]
	if failed := previous.Failure != nil && previous.Failure.Kind != jobFailed && !previous.Unstarted; failed && current.Shaky {
		current.Failure = m.describe(ctx, family[0], starting) // a failure does not end before the unit is steady
	}
	if !Followed(m.listed[name]) {
		return current, nil
	}
	m.last[name] = current
	// Announce any change other than of times, which are converted from systemd's clock and so vary slightly between inspections. An
	// announcement starts a round of proofs, which inspects the unit again.
	if previous.due, previous.changed = current.due, current.changed; !reflect.DeepEqual(current, previous) {
		m.announce(name, previous.Failure != nil && !previous.Unstarted && current.Failure == nil)
	}
	return current, nil
}

func (m *Monitor) announce(name string, recovered bool) {
	status := m.last[name]
	c := Change{Unit: name, Repair: len(status.Down) > 0, Fails: status.Failure != nil && !status.Unstarted, Recovered: recovered}
	for _, s := range m.last {
		c.Shaky, c.Parts = c.Shaky || s.Shaky, append(c.Parts, s.parts...)
	}
	slices.Sort(c.Parts)
	m.changed(c)
}

// Starting records that the agent is about to start a unit whose files have the given hashes, and reports whether they differ from the
// last attempt. If so, the crashes of the unit and its parts are forgotten. If there was no earlier attempt, it returns the argument
// outdated, by which the caller says whether the files differ from those of the last successful start.
func (m *Monitor) Starting(name string, files map[string]string, outdated bool) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed = outdated
	if tried, ok := m.tried[name]; ok {
		// Restored sets tried to nil after a rollback.
		changed = tried == nil || !maps.Equal(tried, files)
	}
	m.tried[name] = files
	if !changed {
		return false
	}
	m.historyOf(name).resetCrashes(time.Now())
	for _, part := range m.last[name].parts {
		m.historyOf(part).resetCrashes(time.Now())
	}
	return true
}

// Restored records that a unit's files were rolled back, so that the next call of Starting treats them as changed.
func (m *Monitor) Restored(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tried[name] = nil
}

// Forgive forgets the crashes of a unit that failed only because another unit did.
func (m *Monitor) Forgive(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.historyOf(name).resetCrashes(time.Now())
}

func (m *Monitor) historyOf(name string) *unitHistory {
	if m.daemons == nil {
		// Without the file, daemons are learnt again.
		if data, err := m.host.ReadFile(daemonsPath); err != nil || json.Unmarshal(data, &m.daemons) != nil || m.daemons == nil {
			m.daemons = map[string]string{}
		}
	}
	if m.histories[name] == nil {
		m.histories[name] = &unitHistory{daemon: m.daemons[name]}
	}
	return m.histories[name]
}

// saveDaemons stores newly detected daemons. A full disk must not stop the monitor, so errors are ignored and the next inspection
// retries.
func (m *Monitor) saveDaemons(family []member) {
	for _, one := range family {
		if one.daemon == m.daemons[one.name] {
			continue
		}
		next := maps.Clone(m.daemons)
		next[one.name] = one.daemon
		if m.writeDaemons(next) == nil {
			m.daemons = next
		}
	}
}

func (m *Monitor) writeDaemons(daemons map[string]string) error {
	data, err := json.Marshal(daemons)
	if err != nil {
		return fmt.Errorf("cannot encode the daemons: %w", err)
	}
	if err := m.host.MkdirAll(path.Dir(daemonsPath), 0o700); err != nil {
		return err
	}
	return m.host.WriteFile(daemonsPath, data, host.Attributes{Mode: 0o600})
}
