package state

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// These bound a run's hold for an agent that hears no server.
const (
	// holdSlack follows the deadline of a machine's step. It covers killing a command, collecting its result, and a change of leader.
	holdSlack = 5 * time.Minute
	// undoWithin is how long a machine that has failed waits for its undo.
	undoWithin = time.Hour
)

// CanHold reports whether a machine's agent obeys a hold.
func (s *Snapshot) CanHold(m *provisionrv1.Machine) bool {
	return s.FeatureLevel() >= LevelHolds && m.GetStatus().GetAgent().GetLevel() >= LevelHolds
}

// HoldOf returns a person's hold of a machine, or else that of a run or of its last backup, or nil.
func (s *Snapshot) HoldOf(m *provisionrv1.Machine) *provisionrv1.Hold {
	if h := m.GetStatus().GetHold(); h != nil {
		return h
	}
	if h := s.RunHold(m); h != nil {
		return h
	}
	return s.LastBackupHold(m)
}

// WithHold returns a machine as it is shown: a run's hold, which is not stored, is in its status.
func (s *Snapshot) WithHold(m *provisionrv1.Machine) *provisionrv1.Machine {
	if h := s.HoldOf(m); h != m.GetStatus().GetHold() {
		m = ShallowCopy(m)
		m.Status = ShallowCopy(m.Status)
		m.Status.Hold = h
	}
	return m
}

// InMaintenance reports whether a machine is held, or is being brought back by the run that has its turn. It is then down on purpose.
func (s *Snapshot) InMaintenance(m *provisionrv1.Machine) bool {
	for _, w := range s.turnWorks(m) {
		if w.Running() || w.Machine.GetState() == runstate.Settling {
			return true
		}
	}
	return s.HoldOf(m) != nil
}

// RunHold returns the hold of the run that has a machine's turn, or nil.
func (s *Snapshot) RunHold(m *provisionrv1.Machine) *provisionrv1.Hold {
	for _, w := range s.turnWorks(m) {
		if until, ok := w.holdsUntil(m); ok {
			return &provisionrv1.Hold{
				By: findings.RunAsHolder(w.Run.GetMetadata().GetName()), Reason: "step " + w.Step.GetName(),
				Since: w.Machine.GetStarted(), Until: timestamppb.New(until),
			}
		}
	}
	return nil
}

// turnWorks returns the parts that a machine with a turn has in the current steps of runs in waves, whatever their state.
func (s *Snapshot) turnWorks(m *provisionrv1.Machine) (works []Work) {
	if m.GetStatus().GetTurn() == nil || !s.CanHold(m) {
		return nil
	}
	for r := range s.ActiveRuns() {
		step := CurrentStep(r)
		i := slices.IndexFunc(step.GetMachines(), func(part *provisionrv1.MachineRun) bool { return part.GetId() == m.GetMetadata().GetName() })
		if i >= 0 && InTurns(r, step) {
			works = append(works, Work{Run: r, Step: step, Machine: step.GetMachines()[i]})
		}
	}
	return works
}

// holdsUntil reports whether the run holds the machine, and until when at most.
func (w Work) holdsUntil(m *provisionrv1.Machine) (time.Time, bool) {
	part := w.Machine
	switch state := part.GetState(); {
	case w.Running():
		return part.GetDeadline().AsTime().Add(holdSlack), w.needsHold(m)
	case part.GetStarted() == nil, w.Run.GetState() == runstate.Paused:
	case state == runstate.Failed:
		return part.GetEnded().AsTime().Add(undoWithin), w.undoFollows()
	case state == runstate.Pending, state == runstate.Waiting:
		// An undo step counts as started from its beginning on the machines that were left half done.
		return part.GetStarted().AsTime().Add(undoWithin), w.Step.GetUndoes() && w.Step.GetEnded() == nil
	}
	return time.Time{}, false
}

// needsHold reports whether the machine is at a command, or between one and the next step that needs the agent to converge.
func (w Work) needsHold(m *provisionrv1.Machine) bool {
	steps, at := MachineSteps(w.Run, w.Step), int(w.Machine.GetStep())
	if at >= len(steps) {
		return false // The final proof.
	}
	for i, step := range slices.Backward(steps[:at+1]) {
		switch action := step.GetAction(); {
		case step.GetWait() == nil && action == "":
			return true
		case step.GetWait().GetFor() != nil, step.GetWait().GetCheck() != nil:
		case i < at:
			return false
		case action == "replace", action == "remove":
		case !NeedsReboot(step, m), w.Machine.GetBootId() != m.GetStatus().GetAgent().GetBootId():
			return false
		}
	}
	return false
}

// undoFollows reports whether the current step is going to be undone without a person's decision.
func (w Work) undoFollows() bool {
	spec := w.Run.GetSpec().GetSteps()[w.Step.GetStep()]
	if w.Step.GetUndoes() || len(spec.GetMachines().GetUndo()) == 0 {
		return false
	}
	if w.Run.GetOutcome() != "" {
		return true
	}
	failed := uint32(0)
	for _, part := range w.Step.GetMachines() {
		if part.GetState() == runstate.Failed {
			failed++
		}
	}
	return failed > spec.GetMachines().GetMaxFailed() && spec.GetOnFailure() != "continue" && spec.GetOnFailure() != "pause"
}
