package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// daemonForkWindow is how long after the end of its start command a daemon may still fork.
const daemonForkWindow = 500 * time.Millisecond

// Detail describes a systemd unit's current or last run, and its relations to other units (org.freedesktop.systemd1(5)).
type Detail struct {
	Unit
	Origins
	RestartTraits
	// ID is the unit's real name. systemd uses it in signals and logs, even if the unit was queried by an alias.
	ID string
	// Stale means that the unit's files have changed since systemd read them.
	Stale bool
	// Invocation identifies the run. It is empty if the unit has not been started since systemd loaded it.
	Invocation string
	// Starter is the process ID of the run's first start command, or 0.
	Starter uint32
	// Since is when the unit last became active, and Changed when its state last changed, if ever.
	Since, Changed time.Time
	// Configured is when the unit last began to start or to reload, and so to read its files.
	Configured time.Time
	// Restarts counts systemd's own restarts since the unit was last started on request.
	Restarts int
	// Result is success, exit-code, signal, oom-kill, timeout ... Status is the main process's exit status or signal.
	Result string
	Status int
	// Exited means that the main process ended before anybody asked the unit to stop.
	Exited bool
	// Queued means that systemd has a job for the unit, and Skipped that a condition kept it from starting.
	Queued, Skipped bool
	// AssertionFailed means that an assertion refused the last start.
	AssertionFailed bool
	// Detached is the start command of a service that stays active even if the processes that it started die, as a SysV script does. It
	// is empty for other units. Populated means that such a service has processes, and Latecomers that all of them were created after
	// its start, for example by a reload.
	Detached              string
	Populated, Latecomers bool
	// Group is the unit's control group, if it has one.
	Group string
	// Parts stop when this unit does: ConsistsOf and BoundBy. Wants start with it: Wants, Requires and Upholds.
	Parts, Wants []string
	// Triggers is what a timer, path or socket starts, except for services that handle a single connection.
	Triggers []string
	// After and Before order the unit's start against that of others.
	After, Before []string
	// CanReload means that the unit has a way to reload, or passes a reload on to the units in ReloadsToo.
	CanReload  bool
	ReloadsToo []string
}

// Inspect reads all D-Bus properties of the named unit and returns them as a Detail.
func (s *Systemd) Inspect(ctx context.Context, name string) (Detail, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return Detail{}, err
	}
	// One call, so that all values are of the same instant.
	all, err := conn.GetAllPropertiesContext(ctx, name)
	if err != nil {
		return Detail{}, fmt.Errorf("cannot get state of unit %s: %w", name, err)
	}
	p := unitProperties(all)
	conditionFailed := p["ConditionResult"] == false && p.number("ConditionTimestampMonotonic") > 0
	d := Detail{
		Unit: Unit{
			Load: p.text("LoadState"), Active: p.text("ActiveState"), Sub: p.text("SubState"), File: p.text("UnitFileState"),
			Oneshot: p["Type"] == "oneshot", Remains: p["RemainAfterExit"] == true,
		},
		ID:      p.text("Id"),
		Group:   p.text("ControlGroup"),
		Stale:   p["NeedDaemonReload"] == true,
		Since:   fromMonotonic(p.number("ActiveEnterTimestampMonotonic")),
		Result:  p.text("Result"),
		Skipped: conditionFailed || p["Result"] == "exec-condition",
		Parts:   slices.Concat(p.list("ConsistsOf"), p.list("BoundBy")),
		Wants:   slices.Concat(p.list("Wants"), p.list("Requires"), p.list("Upholds")),
	}
	if micros := p.number("StateChangeTimestampMonotonic"); micros > 0 {
		d.Changed = fromMonotonic(micros)
	}
	d.Configured = p.configured()
	d.AssertionFailed = p["AssertResult"] == false && p.number("AssertTimestampMonotonic") > 0
	d.Origins, d.RestartTraits = p.origins(), p.restartTraits()
	d.After, d.Before = p.list("After"), p.list("Before")
	d.CanReload, d.ReloadsToo = p["CanReload"] == true, p.list("PropagatesReloadTo")
	id, _ := p["InvocationID"].([]byte)
	restarts, _ := p["NRestarts"].(uint32)
	status, _ := p["ExecMainStatus"].(int32)
	d.Invocation, d.Restarts, d.Status = fmt.Sprintf("%x", id), int(restarts), int(status)
	exit := p.number("ExecMainExitTimestampMonotonic")
	d.Exited = exit > 0 && exit <= p.number("ActiveExitTimestampMonotonic")
	if job, _ := p["Job"].([]any); len(job) > 0 {
		d.Queued = job[0] != uint32(0)
	}
	// A socket with Accept=yes starts a separate service for each connection.
	if p["Accept"] != true {
		d.Triggers = p.list("Triggers")
	}
	// Each entry of ExecStart is a tuple with the arguments at index 1 and the process ID at index 7.
	start, _ := p["ExecStart"].([][]any)
	if len(start) > 0 {
		d.Starter, _ = start[0][7].(uint32)
	}
	if len(start) > 0 && d.Remains && (d.Oneshot || p["Type"] == "forking") {
		d.Detached = fmt.Sprint(start[0][1])
		pids := s.host.Processes(d.Group)
		d.Populated = d.Sub == "running" || len(pids) > 0
		d.Latecomers = !slices.ContainsFunc(pids, func(pid string) bool { return s.host.BeganBefore(pid, d.Since.Add(daemonForkWindow)) })
	}
	return d, nil
}

// unitProperties are a unit's D-Bus properties. The accessors return zero for a property that the unit's type or an older systemd
// lacks.
type unitProperties map[string]any

func (v unitProperties) text(name string) string   { s, _ := v[name].(string); return s }
func (v unitProperties) number(name string) uint64 { n, _ := v[name].(uint64); return n }
func (v unitProperties) list(name string) []string { l, _ := v[name].([]string); return l }

// configured returns when the unit last began to start or to reload, or zero if it never has.
func (v unitProperties) configured() time.Time {
	micros := v.number("InactiveExitTimestampMonotonic")
	// Each entry of ExecReload is a tuple with the monotonic time of the command's last start at index 4.
	if reload, _ := v["ExecReload"].([][]any); len(reload) > 0 {
		began, _ := reload[0][4].(uint64)
		micros = max(micros, began)
	}
	if micros == 0 {
		return time.Time{}
	}
	return fromMonotonic(micros)
}

// fromMonotonic converts microseconds of CLOCK_MONOTONIC, which setting the clock does not disturb.
func fromMonotonic(micros uint64) time.Time {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		return time.Time{}
	}
	return time.Now().Add(time.Duration(micros)*time.Microsecond - time.Duration(now.Nano()))
}
