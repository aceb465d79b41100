package vitals

import (
	"context"
	"path"
	"slices"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxFamily limits the number of units in a family (see member). Further units are ignored.
	maxFamily = 256
	// pollEvery is the polling interval for a unit whose daemon can die without a signal from systemd.
	pollEvery = 10 * time.Second
)

// role says what is expected of a member of a family.
type role int

const (
	// optional units may be in any state: nothing starts them, or the manifest has an entry of their own.
	optional role = iota
	// wanted units must run.
	wanted
	// onDemand units are started by a socket, and may be inactive.
	onDemand
	// job units are started by a timer or path.
	job
)

// member is one unit of a family. A family is a systemd unit that the manifest lists, together with its parts (see PartsOf). Health is
// evaluated for the whole family: postgresql.service, for example, is only a wrapper that stays active when its part
// postgresql@15-main.service crashes.
type member struct {
	name string
	role role
	*unitHistory
}

// Status is the health of a listed unit and its parts.
type Status struct {
	// Failure is the most severe failure among the units, or nil.
	Failure *converge.Failure
	// Shaky means that a unit has only just gone down or come up, so that it is too early to judge it.
	Shaky bool
	// Serves means that stopping the unit would interrupt something.
	Serves bool
	// Unstarted means that the unit itself has never been started.
	Unstarted bool
	// Down lists the units that should run and that systemd will not start. It may include the listed one.
	Down []string
	// Run identifies the listed unit's current or last run.
	Run string
	// changed is when the state of any of the units last changed.
	changed time.Time
	// Hollow means that systemd reports the listed unit as active although its daemon appears to be gone. Crashes is then the number of
	// times that this has happened in a row.
	Hollow  bool
	Crashes int
	// parts are the other members, and the real name of a unit that is listed by an alias. due is when the status may change without a
	// signal from systemd, or zero.
	parts []string
	due   time.Time
}

// Loops reports whether a member is in a crash loop.
func (s Status) Loops() bool { return s.Failure != nil && s.Failure.Kind == crashLoop }

// Sound reports whether the unit is serving, and none of its parts is down or in a crash loop.
func (s Status) Sound() bool { return s.Serves && len(s.Down) == 0 && !s.Loops() }

// inspectFamily queries systemd for a unit and, recursively, its parts, and updates their histories. The listed unit comes first.
func (m *Monitor) inspectFamily(ctx context.Context, name string, now time.Time) ([]member, error) {
	family, owners := []member{{name: name}}, map[string]member{}
	for i := 0; i < len(family); i++ {
		one := &family[i]
		d, err := m.host.Units.Inspect(ctx, one.name)
		if err != nil {
			return nil, err
		}
		one.role, one.unitHistory = m.roleOf(one.name, d, owners[one.name]), m.historyOf(one.name)
		// A part that the manifest also lists as running is observed only for its own entry, so that its history is not updated in two
		// roles.
		if i == 0 || one.role != optional || !m.listed[one.name].GetRunning() {
			one.held = m.held.Load()
			one.observe(d, one.role == wanted, now)
		}
		owner := *one
		// Skip the parts of a unit that systemd is starting or stopping, because systemd is handling them too.
		if owner.role != wanted || d.Changing() || d.Queued {
			continue
		}
		for _, part := range PartsOf(owner.name, d) {
			_, seen := owners[part]
			isRoot := part == name || part == family[0].ID
			if !seen && !isRoot && len(family) < maxFamily {
				owners[part] = owner
				family = append(family, member{name: part})
			}
		}
	}
	return family, nil
}

// PartsOf returns the units that are treated as parts of the given unit: those that stop with it, those that it triggers and, for a
// target, the services, sockets, timers and paths that it wants. Other targets and mounts are only prerequisites.
func PartsOf(name string, d host.Detail) []string {
	parts := slices.Concat(d.Parts, d.Triggers)
	for _, want := range d.Wants {
		if path.Ext(name) == ".target" && slices.Contains([]string{".service", ".socket", ".timer", ".path"}, path.Ext(want)) {
			parts = append(parts, want)
		}
	}
	slices.Sort(parts)
	return parts
}

// roleOf returns a unit's role. The owner is the member that it is a part of, and zero for the listed unit.
func (m *Monitor) roleOf(name string, d host.Detail, owner member) role {
	// This is the listed unit. It must run, unless it is a oneshot service that a listed timer or path starts.
	if owner.unitHistory == nil {
		if d.Oneshot && !d.Remains && m.scheduled(name) {
			return job
		}
		return wanted
	}
	entry, triggered := m.listed[name], slices.Contains(owner.Triggers, name)
	switch {
	// The part is monitored under its own entry in the manifest, or systemd has not loaded it.
	case entry.GetRunning(), d.Load != "loaded":
		return optional
	case triggered && path.Ext(owner.name) == ".socket":
		return onDemand
	case triggered:
		return job
	// The manifest lists the part without requiring it to run, or systemd skipped its start.
	case entry != nil, d.Skipped:
		return optional
	// The owner pulls the part in, or the part is enabled and has not simply finished its work.
	case slices.Contains(owner.Wants, name), d.File == "enabled" && !d.Ended():
		return wanted
	}
	return optional
}

// scheduled reports whether a listed timer or path starts the service.
func (m *Monitor) scheduled(service string) bool {
	base := service[:len(service)-len(path.Ext(service))]
	return m.listed[base+".timer"].GetRunning() || m.listed[base+".path"].GetRunning()
}

// familyStatus combines the conditions of a family's members into one Status.
func (m *Monitor) familyStatus(ctx context.Context, family []member, now time.Time) Status {
	root := family[0]
	s := Status{Serves: serves(family), Unstarted: root.Active == "inactive" && root.Invocation == "", Run: root.Invocation}
	if root.daemonGone() {
		s.Hollow, s.Crashes = true, root.streak
	}
	// The manifest lists the unit by an alias, so follow its real name too.
	if root.ID != "" && root.ID != root.name {
		s.parts = append(s.parts, root.ID)
	}
	for i, one := range family {
		if one.Detail.Changed.After(s.changed) {
			s.changed = one.Detail.Changed
		}
		if i > 0 {
			s.parts = append(s.parts, one.name)
		}
		if one.role == optional {
			continue
		}
		if one.role != job && one.needsStart(one.role == wanted) {
			s.Down = append(s.Down, one.name)
		}
		m.checkOverrun(&s, one, now)
		kind, until := one.condition(now)
		if kind == fine && !until.IsZero() {
			s.Shaky = true
		}
		if kind != fine && (s.Failure == nil || MoreSevere(kind, s.Failure.Kind)) {
			s.Failure = m.describe(ctx, one, kind)
		}
		s.due = times.Earliest(s.due, until)
		// The start command has exited and left processes behind. systemd sends no signal if they die, so poll.
		if one.Populated && one.Sub == "exited" {
			s.due = times.Earliest(s.due, now.Add(pollEvery))
		}
	}
	// A definite failure overrides Shaky. A failed job does not, because the machine stays in service.
	s.Shaky = s.Shaky && (s.Failure == nil || s.Failure.Kind == jobFailed)
	return s
}

const (
	fine      = agentv1.FailureKind_FAILURE_KIND_UNSPECIFIED
	jobFailed = agentv1.FailureKind_FAILURE_KIND_JOB
	starting  = agentv1.FailureKind_FAILURE_KIND_STARTING
	// A unit that is down after one crash may well recover, so it is reported with the milder kind of a failed step.
	crashedOnce = agentv1.FailureKind_FAILURE_KIND_STEP
	contested   = agentv1.FailureKind_FAILURE_KIND_CONTESTED
	cannotStart = agentv1.FailureKind_FAILURE_KIND_UNIT
	crashLoop   = agentv1.FailureKind_FAILURE_KIND_CRASH_LOOP
)

// MoreSevere reports whether a failure of kind a is more severe than one of kind b.
func MoreSevere(a, b agentv1.FailureKind) bool {
	order := []agentv1.FailureKind{jobFailed, starting, fine, crashedOnce, contested, cannotStart, crashLoop}
	return slices.Index(order, a) > slices.Index(order, b)
}

// condition returns a member's kind of failure, or fine, and the time at which that must be evaluated again, or zero. The combination
// of fine and a non-zero time means that the member is shaky.
func (m member) condition(now time.Time) (kind agentv1.FailureKind, until time.Time) {
	switch {
	case m.role == job:
		return m.jobCondition(now)
	// The unit is up again, but the crash loop ends only when it has stayed up long enough.
	case m.looping && m.runs():
		return crashLoop, m.loopEndsAt()
	case m.looping:
		return crashLoop, time.Time{}
	// The unit has only just come up, and either must keep running or has crashed recently.
	case m.runs() && now.Before(m.upSince.Add(Steady)) && (m.role == wanted || m.streak > 0):
		return fine, m.upSince.Add(Steady)
	case m.runs(), m.isIdle(m.role == wanted), m.Working():
		return fine, time.Time{}
	// The unit has only just gone down and may be restarting.
	case now.Before(m.downSince.Add(downGracePeriod)):
		return fine, m.downSince.Add(downGracePeriod)
	case m.endedByItself(m.role == wanted):
		return crashedOnce, time.Time{}
	}
	return starting, time.Time{}
}

// serves reports whether any member with processes of its own is running. A wrapper unit by itself is serving only if none of its
// required parts is down.
func serves(family []member) bool {
	root, parts := family[0], family[1:]
	// Whenever systemd restarts a unit in a crash loop, it restarts the parts too. They do not count as serving between two crashes.
	if !root.Runs() || root.looping && root.Restarts > 0 {
		return false
	}
	if slices.ContainsFunc(parts, func(p member) bool { return p.runs() && !p.looping && !p.isWrapper() }) {
		return true
	}
	partIsDown := slices.ContainsFunc(parts, func(p member) bool {
		if p.role == optional || p.role == job {
			return false
		}
		down := !p.runs() && !p.isIdle(p.role == wanted)
		return p.looping || down
	})
	return root.runs() && !root.looping && !(root.isWrapper() && partIsDown)
}

// isWrapper reports whether an active unit has no process of its own.
func (m member) isWrapper() bool {
	return path.Ext(m.name) != ".service" || m.Sub == "exited" && !m.Populated
}
