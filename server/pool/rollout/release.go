package rollout

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/waveplan"
	"github.com/provisionr/provisionr/internal/status/findings"
)

// release gives the newest generation to the next machines.
func (w *planner) release() {
	if w.Settled == w.Generation {
		return
	}
	var has, others []Slot
	serving := false
	for _, s := range w.Slots {
		if findings.Audits(s.Failure) {
			continue // It would hold up its wave for ever. It gets the generation with the last one.
		}
		serving = serving || s.Served
		if s.Wanted == w.Generation {
			has = append(has, s)
		} else {
			others = append(others, s)
		}
	}
	switch {
	case !serving && !w.holdsEmpty():
		w.step(Step{Op: Release})
	case w.Halted != "", !serving, w.Moves && !w.KnowsLast():
	case w.Unresolved != nil:
		w.awaitLock(has, others)
	case w.Paused != "":
		w.releaseCorrection(others)
	case w.releaseToFailing(len(has), others):
	case len(has) == 0 || w.firstWaveIncomplete(len(has)) || w.passed(has):
		w.releaseWave(len(has), others)
	}
}

// holdsEmpty reports whether a pool in which nothing serves keeps its proven generation for the machines to come. Otherwise a way
// through size 0 would get any change past every brake.
func (w *planner) holdsEmpty() bool {
	return w.EverProven && (w.Halted != "" || w.Paused != "" || w.NeedsApproval())
}

// ahead reports whether a machine was in a first wave, so that it has left the settled generation already.
func (w *planner) ahead(s Slot) bool { return s.Wanted > w.Settled }

// releaseCorrection lets the newest generation past a pause, to the machines that an earlier one had broken when it was committed. Each
// gets its turn first, because the pause grants none for a change.
func (w *planner) releaseCorrection(others []Slot) {
	var machines []string
	for _, s := range others {
		switch {
		case !w.failedBefore(s) || !w.brokenByRollout(s):
		case s.Turn != nil || !s.Down:
			machines = append(machines, s.Machine)
		case s.Mismatched && w.budget.For(s.Slot).MayInterrupt(), !s.Mismatched && w.budget.MayRepair():
			w.beginTurn(s, InPlace, fmt.Sprintf("generation %d may correct it", w.Generation))
		}
	}
	w.releaseTo(machines)
}

// releaseToFailing gives the newest generation to the machines that it may fix, and reports whether there are any. Those that an
// earlier generation broke always get it. Those that were failing for another reason get it too, but without approval only as its
// first wave. A failure that is younger than the generation is no reason to hurry it. Neither is one that leaves a machine
// serving: a whole pool can have it, and a bad change would then reach all machines at once.
func (w *planner) releaseToFailing(has int, others []Slot) bool {
	// room is how many more may get this generation, and fresh how many more may leave the settled one.
	room, fresh := len(others), len(others)
	if w.NeedsApproval() {
		room = waveplan.UpTo(w.Policy.GetWaves(), len(w.Slots), 0) - has
		fresh = room - len(slices.DeleteFunc(slices.Clone(others), func(s Slot) bool { return !w.ahead(s) }))
	}
	var machines []string
	for _, s := range others {
		wasDown := w.failedBefore(s) && !s.Mismatched
		if w.brokenByRollout(s) || wasDown && len(machines) < room && (w.ahead(s) || fresh > 0) {
			machines = append(machines, s.Machine)
			if !w.ahead(s) {
				fresh--
			}
		}
	}
	w.releaseTo(machines)
	return len(machines) > 0
}

func (w *planner) releaseTo(machines []string) {
	if len(machines) > 0 {
		w.step(Step{Op: Release, Machines: machines})
	}
}

// failedBefore reports whether a machine was failing already when the newest generation was committed.
func (w *planner) failedBefore(s Slot) bool {
	return s.failing() && !s.Failure.GetSince().AsTime().After(w.Since)
}

// brokenByRollout reports whether a machine fails in a way that halts the generation it has. One that still waits for its turn to
// apply that generation fails for another reason.
func (w *planner) brokenByRollout(s Slot) bool {
	waits := s.Want.Kind == InPlace && s.Turn == nil
	return s.failing() && w.Unproven[s.Wanted] && !waits && s.blamesGeneration() && (s.Proven != s.Wanted || w.soonAfterProof(s))
}

// passed reports whether the machines that have the newest generation let the next wave begin.
func (w *planner) passed(has []Slot) bool {
	var since, reported time.Time
	for _, s := range has {
		if s.Proven != w.Generation || s.Unbalanced != nil {
			return false
		}
		if !s.Ready {
			w.waits(forMachine, s.Name, "%s has generation %d, and must be ready again before others get it", s.Name, w.Generation)
			return false
		}
		// A machine that has recovered starts its time again.
		since, reported = later(since, later(s.ProvenAt, s.Holder.GetStatus().GetSince().AsTime())), later(reported, s.Reported)
	}
	if healthyFor := w.Policy.GetHealthyFor().AsDuration(); !w.due(since.Add(healthyFor)) {
		wait := w.waits(forWatch, "", "the machines that have generation %d must stay healthy for %s", w.Generation, healthyFor)
		wait.Until = timestamppb.New(since.Add(healthyFor))
		return false
	}
	if w.NeedsApproval() {
		w.waits(forApproval, "", "generation %d needs approval to continue: `provisionr rollout resume %s`", w.Generation, w.Name)
		return false
	}
	return w.healthy(reported)
}

// releaseWave releases the generation to the machines of the next wave.
func (w *planner) releaseWave(has int, others []Slot) {
	w.sort(others)
	if w.NeedsApproval() {
		// Each new generation would otherwise take the unapproved change to further machines.
		slices.SortStableFunc(others, func(a, b Slot) int { return trueLast(w.ahead(b), w.ahead(a)) })
	}
	// The waves go around a held machine, and the generation is not settled before it has followed.
	left := len(others)
	others = slices.DeleteFunc(others, func(s Slot) bool { return s.Hold != nil })
	next := others[:min(len(others), waveplan.UpTo(w.Policy.GetWaves(), len(w.Slots), has)-has)]
	ignoresTurns := func(s Slot) bool { return s.IgnoresTurns && s.Served }
	if len(next) == left && !slices.ContainsFunc(others, ignoresTurns) {
		w.step(Step{Op: Release})
		return
	}
	var machines []string
	for _, s := range next {
		if s.Machine == "" {
			continue
		}
		if ignoresTurns(s) {
			if !w.mayInterrupt(s) {
				break
			}
			w.beginTurn(s, InPlace, fmt.Sprintf("generation %d, at once: its agent is of an earlier release", w.Generation))
		}
		machines = append(machines, s.Machine)
	}
	w.releaseTo(machines)
}
