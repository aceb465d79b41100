package why

import (
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// Replacing says what comes of a user's request to replace a machine.
func Replacing(snapshot *state.Snapshot, m *provisionrv1.Machine) string {
	slot, r := m.GetSpec().GetSlot(), replace.Of(snapshot, m, time.Time{})
	switch {
	case r.Recovers:
		return fmt.Sprintf("%s is replaced now, and %s", slot, insteadOfRecovery(snapshot, m))
	case r.Block != nil:
		return fmt.Sprintf("%s will be replaced, losing %s, but not yet: %s", slot, r.Loss(), r.Block)
	}
	return fmt.Sprintf("%s will be replaced as soon as its pool can spare it, losing %s%s", slot, r.Loss(), r.Surprises())
}

// replacingCosts is the effect of `machine replace` as a remedy.
func replacingCosts(snapshot *state.Snapshot, m *provisionrv1.Machine) string {
	r := replace.Of(snapshot, m, time.Time{})
	if r.Recovers {
		return "replaces it, and " + insteadOfRecovery(snapshot, m)
	}
	if r.Adopted {
		return "frees its name for another machine; " + findings.KeepsRunning
	}
	return "replaces it; its data is lost, except on kept disks" + r.Surprises()
}

// insteadOfRecovery says what a slot does if the machine that recovers its data is given up.
func insteadOfRecovery(snapshot *state.Snapshot, m *provisionrv1.Machine) string {
	if before := replace.MovedFrom(snapshot, m); before != nil {
		return fmt.Sprintf("returns to the old disks at %s, without what was written since", state.PlaceOf(before))
	}
	return "leaves the data behind"
}

// addMove makes a machine's line in a rollout say what the move of its slot waits for, if it moves.
func addMove(line *provisionrv1.RolloutMachine, snapshot *state.Snapshot, p *provisionrv1.Pool, slot poolview.Slot, r replace.Decision) {
	holder, replacement := slot.Holder, snapshot.Machine(snapshot.Slot(slot.Name).GetHeir())
	switch {
	case r.Recovers && r.Block.Ambiguous():
		line.Reason += "; " + r.Block.String()
	case r.Recovers:
		line.Reason += fmt.Sprintf("; its data is at %s, and is copied from there; `provisionr machine replace %s` %s",
			state.PlaceOf(holder), slot.Name, insteadOfRecovery(snapshot, holder))
		// It has the disks of its time, and may well fail with the pool's spec. Only the move counts, which halts if it fails.
		if line.State == machineFailing && !slot.Silent && holder.GetStatus().GetEvidence() == nil && p.GetRollout().GetHalted() == "" {
			line.State = machineChanging
		}
	}
	if replacement == nil || !r.Moves {
		return
	}
	status, wait := replacement.GetStatus(), p.GetRollout().GetWait()
	doing := fmt.Sprintf("its replacement at %s is %s", state.PlaceOf(replacement), state.PhaseName(status.GetPhase()))
	prepared := status.GetPhase() == provisionrv1.Phase_PHASE_CONVERGING && status.GetDeadline() == nil && status.GetFailure() == nil
	switch {
	case status.GetFailure() != nil:
		doing += ": " + findings.Line(status.GetFailure())
	case prepared && wait.GetSlot() == slot.Name:
		doing = wait.GetMessage()
	case prepared:
		doing = fmt.Sprintf("its replacement at %s is prepared", state.PlaceOf(replacement))
	}
	if line.State == machineWaiting && !prepared {
		line.State, line.Reason, line.Since, line.Failure = machineChanging, doing, status.GetSince(), status.GetFailure()
		return
	}
	line.Reason += "; " + doing
}
