package change

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// defaultDeadline is how long a machine may take to be proven again.
	defaultDeadline = 10 * time.Minute
	// failsFor is how long a machine must fail with a new generation before the rollout halts, so that brief failures do not.
	failsFor = 45 * time.Second
	// warnAfter is how long a failing machine may block others before a warning is recorded.
	warnAfter = time.Minute
	// fresh is how long check results stay valid. askAgain is the delay before failed checks are repeated.
	fresh    = 10 * time.Second
	askAgain = time.Second
)

// planner makes one plan.
type planner struct {
	Pool
	Plan
	now time.Time
	// away counts the unavailable machines, including those that get a turn in this plan.
	away int
	// doubtful is set if the checks fail or their results are stale.
	doubtful bool
}

// Plan returns the next steps. The same input yields the same steps.
func (p Pool) Plan(now time.Time) Plan {
	w := &planner{Pool: p, now: now, away: p.Taken}
	for _, s := range w.Slots {
		if w.unavailable(s) {
			w.away++
		}
	}
	w.endTurns()
	if w.haltOnFailure() {
		return w.Plan
	}
	w.release()
	w.grantTurns()
	w.resize()
	w.markDone()
	return w.Plan
}

// unavailable reports whether a slot counts against MaxUnavailable. A slot that has never served does not, except in pools with
// membersAtOnce: there a new member counts towards the quorum as soon as the others know of it.
func (w *planner) unavailable(s Slot) bool {
	return s.Turn != nil || s.Away || !s.Ready && (s.Served || w.Policy.GetMembersAtOnce() > 0)
}

func (w *planner) step(s Step) { w.Steps = append(w.Steps, s) }

// waits records why the change is waiting. Only the first reason is kept.
func (w *planner) waits(format string, args ...any) {
	if w.Waits == "" {
		w.Waits = fmt.Sprintf(format, args...)
	}
}

// due reports whether t has passed. If not, it schedules the next plan for t at the latest.
func (w *planner) due(t time.Time) bool {
	if !t.After(w.now) {
		return true
	}
	if w.Wake.IsZero() || t.Before(w.Wake) {
		w.Wake = t
	}
	return false
}

// healthy reports whether the pool's checks passed recently and after the given time. If not, it plans to run them again.
func (w *planner) healthy(after time.Time) bool {
	if !w.Asks {
		return true
	}
	known := w.Health.At.After(after) && w.now.Sub(w.Health.At) < fresh+w.Health.Took
	switch {
	case known && w.Health.Why == "":
		return true
	case known:
		w.waits("%s", w.Health.Why)
	default:
		w.waits("the pool's checks are running")
	}
	w.doubtful = true
	if w.due(w.Health.At.Add(askAgain)) && !slices.ContainsFunc(w.Steps, func(s Step) bool { return s.Op == Ask }) {
		w.step(Step{Op: Ask})
	}
	return false
}

// endTurns ends the turns of machines that are up to date, once the pool's checks pass.
func (w *planner) endTurns() {
	for _, s := range w.Slots {
		if s.Turn == nil {
			continue
		}
		if !s.UpToDate {
			w.waits("%s has its turn: %s", s.Name, s.Turn.GetReason())
			continue
		}
		if w.healthy(s.Reported) {
			w.step(Step{Op: End, Machine: s.Machine})
		}
	}
}

// deadline is how long a machine may take to be proven again.
func (w *planner) deadline() time.Duration {
	if d := w.Policy.GetDeadline(); d != nil {
		return d.AsDuration()
	}
	return defaultDeadline
}

// haltOnFailure halts or undoes a generation that fails on a machine, and reports whether it did. It resumes a halted rollout if that machine
// has recovered.
func (w *planner) haltOnFailure() bool {
	if w.Halted != "" {
		if slices.ContainsFunc(w.Slots, func(s Slot) bool { return s.Name == w.Failed && s.UpToDate && s.Proven == w.Generation }) {
			w.step(Step{Op: Resume})
		}
		return false
	}
	for _, s := range w.Slots {
		if !s.Served || s.Wanted != w.Generation || s.Proven == w.Generation {
			continue
		}
		var why string
		switch {
		case s.Failing != "" && (!s.Silent || s.Turn != nil) && w.due(later(s.Since, w.Since).Add(failsFor)):
			why = fmt.Sprintf("%s fails with it: %s", s.Name, s.Failing)
		case s.Turn != nil && !s.UpToDate && w.due(later(s.Turn.GetDeadline().AsTime(), w.Since.Add(w.deadline()))),
			s.Want.Kind == Nothing && !s.Behind.IsZero() && w.due(later(s.Behind, w.Since).Add(w.deadline())):
			why = fmt.Sprintf("%s was not proven within %s", s.Name, w.deadline())
		default:
			continue
		}
		op := Halt
		if w.Policy.GetOnFailure() == "undo" && w.Undo {
			op = Undo
		}
		w.step(Step{Op: op, Reason: why, Slot: s.Name})
		return true
	}
	return false
}

// release gives the newest generation to the next machines.
func (w *planner) release() {
	if w.Settled == w.Generation {
		return
	}
	var has, others []Slot
	var broken []string
	var since, reported time.Time
	serving := false
	for _, s := range w.Slots {
		serving = serving || s.Served
		switch {
		case s.Wanted != w.Generation:
			others = append(others, s)
			if s.Served && !s.Ready && s.Machine != "" {
				broken = append(broken, s.Machine)
			}
		case s.Proven != w.Generation:
			has = append(has, s)
			w.waits("%s has yet to prove generation %d", s.Name, w.Generation)
		default:
			has, since, reported = append(has, s), later(since, s.ProvenAt), later(reported, s.Reported)
		}
	}
	proven := !slices.ContainsFunc(has, func(s Slot) bool { return s.Proven != w.Generation })
	switch {
	case !serving:
		w.step(Step{Op: Release})
	case w.Halted != "":
		w.waits("generation %d is halted: %s", w.Generation, w.Halted)
	case len(broken) > 0:
		// The new generation may fix them.
		w.step(Step{Op: Release, Machines: broken})
	case w.Paused != "":
		w.waits("it is paused: %s", w.Paused)
	case !proven:
	case len(has) > 0 && !w.due(since.Add(w.Policy.GetHealthyFor().AsDuration())):
		w.waits("the machines that have generation %d must stay healthy for %s", w.Generation, w.Policy.GetHealthyFor().AsDuration())
	case len(has) > 0 && w.Policy.GetPause() && !w.Approved:
		w.waits("generation %d needs approval to continue: `provisionr rollout resume %s`", w.Generation, w.Name)
	case len(has) > 0 && !w.healthy(reported):
	default:
		w.releaseWave(len(has), others)
	}
}

// releaseWave releases the generation to the machines of the next wave.
func (w *planner) releaseWave(has int, others []Slot) {
	w.sort(others)
	next := others[:min(len(others), UpTo(w.Policy.GetWaves(), len(w.Slots), has)-has)]
	ignoresTurns := func(s Slot) bool { return s.IgnoresTurns && s.Served }
	if len(next) == len(others) && !slices.ContainsFunc(others, ignoresTurns) {
		w.step(Step{Op: Release})
		return
	}
	var machines []string
	for _, s := range next {
		if s.Machine == "" {
			continue
		}
		if ignoresTurns(s) {
			if !w.mayInterrupt() {
				break
			}
			w.beginTurn(s, InPlace, fmt.Sprintf("generation %d, at once: its agent is of an earlier release", w.Generation))
		}
		machines = append(machines, s.Machine)
	}
	if len(machines) > 0 {
		w.step(Step{Op: Release, Machines: machines})
	}
}

// sort puts machines into the order in which they are changed.
func (w *planner) sort(slots []Slot) {
	slices.SortStableFunc(slots, func(a, b Slot) int {
		return cmp.Or(trueLast(w.Health.Last[a.Machine], w.Health.Last[b.Machine]), trueLast(a.Busy, b.Busy), cmp.Compare(a.Index, b.Index))
	})
}

func trueLast(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// grantTurns grants turns: first to failing machines, then to ready ones as far as the budget allows.
func (w *planner) grantTurns() {
	var ready []Slot
	repairing := 0
	for _, s := range w.Slots {
		if s.Turn != nil && !s.Ready {
			repairing++
		}
	}
	for _, s := range w.Slots {
		switch {
		case s.Turn != nil && !s.Away && (s.Want.Kind == Replace || s.Want.Kind == Reboot):
			// It already counts as unavailable.
			w.beginTurn(s, s.Want.Kind, s.Want.Reason)
		case s.Want.Kind == Nothing || s.Turn != nil || s.Away:
		case s.Busy && s.Want.Kind != Replace:
			w.waits("%s must finish its job first", s.Name)
		case s.Ready:
			ready = append(ready, s)
		case repairing < max(1, w.MaxUnavailable):
			repairing++
			w.beginTurn(s, s.Want.Kind, s.Want.Reason)
		}
	}
	if len(ready) == 0 || !w.mayInterrupt() {
		return
	}
	w.sort(ready)
	for _, s := range ready {
		if !w.mayInterrupt() {
			return
		}
		w.beginTurn(s, s.Want.Kind, s.Want.Reason)
	}
}

func (w *planner) beginTurn(s Slot, kind Kind, reason string) {
	if !w.unavailable(s) {
		w.away++
	}
	w.step(Step{Op: Begin, Machine: s.Machine, Kind: kind, Reason: reason, Deadline: w.now.Add(w.deadline())})
}

// mayInterrupt reports whether one more ready machine may be interrupted now.
func (w *planner) mayInterrupt() bool {
	switch open, next := Within(w.Policy.GetWindows(), w.now); {
	case w.Paused != "":
		w.waits("it is paused: %s", w.Paused)
	case w.Halted != "":
		w.waits("generation %d is halted: %s", w.Generation, w.Halted)
	case w.Leaver != "":
		// It may be the ensemble's leader, and members that were reconfigured without it would stop following it.
		w.waits("%s must finish draining first", w.Leaver)
	case w.away >= w.MaxUnavailable:
		who, stuck := w.describeUnavailable()
		w.waits("%s", who)
		if stuck {
			w.Held = who
		}
	case !open:
		w.due(next)
		w.waits("the next maintenance window opens at %s", next.Format(time.RFC3339))
	default:
		return !w.doubtful && w.healthy(time.Time{})
	}
	return false
}

// describeUnavailable describes what uses up the budget. stuck is set if that may not resolve by itself.
func (w *planner) describeUnavailable() (who string, stuck bool) {
	for _, s := range w.Slots {
		if w.unavailable(s) && s.Turn == nil && !s.Away {
			return fmt.Sprintf("%s does not serve (%s), and safety.maxUnavailable is %d", s.Name, cmp.Or(s.Failing, "it is coming up"), w.MaxUnavailable), s.Failing != "" && w.due(s.Since.Add(warnAfter))
		}
	}
	if w.MaxUnavailable == 0 {
		return "safety.maxUnavailable is 0: nothing that works is interrupted", true
	}
	return fmt.Sprintf("%d machines are being changed, and safety.maxUnavailable is %d", w.away, w.MaxUnavailable), false
}

// resize adds or removes the next members once all current ones are up to date.
func (w *planner) resize() {
	if w.Members == w.Size {
		return
	}
	step := w.Policy.GetMembersAtOnce()
	if step == 0 {
		w.step(Step{Op: Resize, Members: w.Size})
		return
	}
	var reported time.Time
	for _, s := range w.Slots {
		if !s.UpToDate || s.Turn != nil {
			w.waits("%s must be up to date before the pool is resized to %d machines", s.Name, w.Size)
			return
		}
		reported = later(reported, s.Reported)
	}
	switch {
	case w.Leaving > 0:
		w.waits("%d machines must be removed before the pool is resized to %d", w.Leaving, w.Size)
	case w.Paused != "":
		w.waits("it is paused: %s", w.Paused)
	case !w.healthy(reported):
	case w.Size > w.Members:
		w.step(Step{Op: Resize, Members: min(w.Size, w.Members+step)})
	default:
		w.step(Step{Op: Resize, Members: max(w.Size, w.Members-min(step, w.Members))})
	}
}

// markDone notes that the newest generation has reached all machines.
func (w *planner) markDone() {
	if w.Done || w.Settled != w.Generation || w.Members != w.Size || len(w.Slots) == 0 {
		return
	}
	for _, s := range w.Slots {
		if !s.UpToDate || s.Proven != w.Generation {
			return
		}
	}
	w.step(Step{Op: Done})
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
