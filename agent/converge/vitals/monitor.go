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
	// daemonsPath stores, by unit, the commands that leave a daemon behind. A dead daemon leaves no trace that systemd would keep.
	// The daemons.json of 0.3.0 is not read, because it may name units that only reloaded.
	daemonsPath = "/var/lib/provisionr-agent/detached.json"
	// lookTimeout bounds a look at a family, and retryAfter is the wait after one has failed.
	lookTimeout = 10 * time.Second
	retryAfter  = 10 * time.Second
	// pace is the shortest time between rounds of looks, since a restart causes a burst of signals.
	pace = 20 * time.Millisecond
)

// Change tells that the judgement of a listed unit has changed.
type Change struct {
	Unit string
	// Repair means that the unit has members that must be started.
	Repair bool
	// Fails means that it has been started and has a failure.
	Fails bool
	// Recovered means that it had one until now.
	Recovered bool
	// Shaky and Parts are about all listed units.
	Shaky bool
	Parts []string
}

// Monitor follows the units of one machine. It is safe for concurrent use.
type Monitor struct {
	host    *host.Host
	changed func(Change)
	wake    chan struct{}

	// signalled has the units that systemd has signalled since the last round.
	signalled sync.Map
	held      atomic.Bool

	mu      sync.Mutex
	machine string
	listed  map[string]*agentv1.Service
	last    map[string]Status
	lives   map[string]*life
	// tried has the hashes of the files that the agent last tried to start each listed unit with.
	tried map[string]map[string]string
	// daemons is the content of daemonsPath, or nil before it is read.
	daemons map[string]string
}

// New returns a monitor without units. It calls changed, which must not call the monitor, before the look that found a change returns.
func New(h *host.Host, changed func(Change)) *Monitor {
	return &Monitor{
		host: h, changed: changed, wake: make(chan struct{}, 1),
		last: map[string]Status{}, lives: map[string]*life{}, tried: map[string]map[string]string{},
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
	for name, was := range m.last {
		if Followed(m.listed[name]) {
			continue
		}
		for _, unit := range append(was.parts, name) {
			if !Followed(m.listed[unit]) {
				delete(m.lives, unit)
			}
		}
		delete(m.last, name)
		delete(m.tried, name)
		m.announce(name, false)
	}
}

// Hold sets whether the machine is held. A unit that ends then counts as stopped, whatever its exit status, unless systemd restarts it.
func (m *Monitor) Hold(held bool) { m.held.Store(held) }

// Touch schedules a look at the families of the units. It does not block.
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
		time.Sleep(pace)
	}
}

// round returns when the next one is due, or zero.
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
				// The proof reports the error.
				s.due = time.Now().Add(retryAfter)
				m.last[name] = s
			}
		}
		next = times.Earliest(next, m.last[name].due)
	}
	return next
}

// Look judges a unit and its parts as they are now.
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

func (m *Monitor) look(ctx context.Context, name string) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	now := time.Now()
	family, err := m.gather(ctx, name, now)
	if err != nil {
		return Status{}, err
	}
	m.saveDaemons(family)
	is, was := m.judge(ctx, family, now), m.last[name]
	if failed := was.Failure != nil && was.Failure.Kind != jobFailed && !was.Unstarted; failed && is.Shaky {
		is.Failure = m.describe(ctx, family[0], starting) // a failure does not end before the unit is steady
	}
	if !Followed(m.listed[name]) {
		return is, nil
	}
	m.last[name] = is
	if was.due = is.due; !reflect.DeepEqual(is, was) {
		m.announce(name, was.Failure != nil && !was.Unstarted && is.Failure == nil)
	}
	return is, nil
}

func (m *Monitor) announce(name string, recovered bool) {
	is := m.last[name]
	c := Change{Unit: name, Repair: len(is.Down) > 0, Fails: is.Failure != nil && !is.Unstarted, Recovered: recovered}
	for _, s := range m.last {
		c.Shaky, c.Parts = c.Shaky || s.Shaky, append(c.Parts, s.parts...)
	}
	slices.Sort(c.Parts)
	m.changed(c)
}

// Starting tells that the agent is about to start a unit with files of these hashes, and reports whether they are new to the unit.
// Its crashes and those of its parts are then forgotten. outdated says whether they differ from those of its last successful start.
func (m *Monitor) Starting(name string, files map[string]string, outdated bool) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed = outdated
	if tried, ok := m.tried[name]; ok {
		changed = tried == nil || !maps.Equal(tried, files)
	}
	m.tried[name] = files
	if !changed {
		return false
	}
	m.lifeOf(name).renew(time.Now())
	for _, part := range m.last[name].parts {
		m.lifeOf(part).renew(time.Now())
	}
	return true
}

// Restored tells that a unit has got earlier files back. They are new to it even if the agent last started it with them.
func (m *Monitor) Restored(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tried[name] = nil
}

// Forgive forgets the crashes of a unit that has failed only with another.
func (m *Monitor) Forgive(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lifeOf(name).renew(time.Now())
}

func (m *Monitor) lifeOf(name string) *life {
	if m.daemons == nil {
		// Without the file, daemons are learnt again.
		if data, err := m.host.ReadFile(daemonsPath); err != nil || json.Unmarshal(data, &m.daemons) != nil || m.daemons == nil {
			m.daemons = map[string]string{}
		}
	}
	if m.lives[name] == nil {
		m.lives[name] = &life{daemon: m.daemons[name]}
	}
	return m.lives[name]
}

// saveDaemons stores what was learnt. A full disk must not stop the monitor, so after an error the next look tries again.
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
