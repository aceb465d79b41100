package vitals

import (
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
)

const (
	// Steady is how long a started service must run before the machine counts as settled. Many broken services exit within that time.
	Steady = 2 * time.Second
	// grace is how long a unit may be down before its proof fails.
	grace = 5 * time.Second
	// Crashes count as a streak while the unit runs for less than longRun between them. A streak of loopAfter is a crash loop, which
	// makes three crashes in five minutes. One less suffices for a unit that has never had a long run with its present files.
	longRun   = 150 * time.Second
	loopAfter = 3
	// A loop is over when the unit has run for twice its longest run in the streak, plus margin.
	margin = 10 * time.Second
	// recycled is the shortest run after which a clean exit is taken for a worker that renews itself.
	recycled = 30 * time.Second
	// lingering is how long a process must outlive a start script to be taken for its daemon.
	lingering = time.Second
)

// life is the history of one unit. Its methods only decide.
type life struct {
	host.Detail
	// up and down are since when the unit has been running, or not. One of them is zero.
	up, down time.Time
	// daemon is the Detached command that has been seen to leave a daemon behind.
	daemon string
	// crashed is the last run that ended in a crash.
	crashed host.Detail
	streak  int
	longest time.Duration
	// untried means that the unit has had no long run since the agent started it with changed files.
	untried bool
	// superseded is the last run with the previous files.
	superseded string
	looping    bool
	// ran means that a run in the streak came up. A unit that never does is not said to loop: it cannot start.
	ran bool
	// held means that the machine is held: see [Monitor.Hold].
	held bool
	// why explains the run that explained names.
	why       *converge.Failure
	explained string
}

// observe adds a look at the unit. stays says that it is meant to keep running, so that a clean exit is a crash too.
func (l *life) observe(d host.Detail, stays bool, now time.Time) {
	if l.up.IsZero() && l.down.IsZero() {
		// What happened before the agent started counts, but does not make a loop by itself.
		l.Restarts, l.streak = d.Restarts, min(d.Restarts, loopAfter-1)
	}
	// A long run ends a streak, whether the run goes on, crashes or is stopped.
	if !l.up.IsZero() && now.Sub(l.up) >= longRun && !l.looping {
		l.streak, l.untried = 0, false
	}
	// systemd may have restarted the unit between two looks.
	for i := range d.Restarts - l.Restarts {
		if i > 0 || l.crashed.Invocation != l.Invocation {
			l.crash(l.Detail, now)
		}
	}
	l.Detail = d
	if leftDaemon(d, now) {
		l.daemon = d.Detached
	}
	switch {
	case !l.ended(stays), l.crashed.Invocation == d.Invocation:
	case l.held && stays && !d.Restarting():
		l.crashed = d
	default:
		l.crash(d, now)
	}
	switch {
	case l.runs():
		l.up, l.down = d.Since, time.Time{}
		l.looping = l.looping && now.Before(l.recovers())
	case l.down.IsZero():
		l.up, l.down = time.Time{}, now
	}
	if l.rests(stays) {
		l.down, l.looping, l.streak = now, false, 0
	}
}

// leftDaemon reports whether a look shows that a unit's start command has left a daemon behind. What a reload runs is none, and the
// daemons of a wrapper are its parts.
func leftDaemon(d host.Detail, now time.Time) bool {
	wrapper := d.Oneshot && len(d.Parts) > 0
	outlived := d.Populated && !d.Latecomers && now.Sub(d.Since) >= lingering
	return d.Active == "active" && outlived && !wrapper
}

func (l *life) crash(run host.Detail, now time.Time) {
	var lived time.Duration
	if !l.up.IsZero() {
		lived = now.Sub(l.up)
	}
	cameUp := !l.up.IsZero() || run.Exited || run.Restarts > 0 || run.Restarting() || run.Runs()
	l.crashed, l.up = run, time.Time{}
	if run.Exited && run.Result == "success" && lived >= recycled && !l.looping {
		l.streak = 0
		return
	}
	if l.streak++; l.streak == 1 {
		l.longest, l.ran = 0, false
	} else {
		l.longest = max(l.longest, lived)
	}
	l.ran = l.ran || cameUp
	long := l.streak >= loopAfter || l.untried && l.streak >= loopAfter-1
	l.looping = l.looping || l.ran && long
}

// renew forgets the crashes of a unit that is about to be started with changed files. How its present run ends does not count.
func (l *life) renew(now time.Time) {
	*l = life{Detail: l.Detail, down: now, daemon: l.daemon, crashed: l.Detail, superseded: l.Invocation, untried: true}
}

func (l *life) recovers() time.Time { return l.up.Add(2*l.longest + margin) }

// hollow reports whether systemd calls the unit active although its daemon is gone.
func (l *life) hollow() bool {
	return l.Active == "active" && l.Detached != "" && l.Detached == l.daemon && !l.Populated
}

func (l *life) runs() bool { return l.Runs() && !l.hollow() }

// ended reports whether the run is over without anybody having stopped it.
func (l *life) ended(stays bool) bool {
	quit := stays && l.Active == "inactive" && l.Exited && !l.Oneshot
	return quit || l.Active == "failed" || l.Restarting() || l.hollow()
}

// rests reports whether the unit is rightly not running.
func (l *life) rests(stays bool) bool {
	return l.Active == "inactive" && !l.Queued && (l.Ended() || !stays)
}

// lies reports whether the unit is down, and systemd will leave it so.
func (l *life) lies(stays bool) bool {
	return !l.Queued && !l.rests(stays) && (l.Active == "inactive" || l.Active == "failed" || l.hollow())
}
