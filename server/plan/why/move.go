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

// Replacing returns the message for a user who asks to replace a machine: when it will be replaced, and which data is lost.
func Replacing(snapshot *state.Snapshot, m *provisionrv1.Machine, abandon bool) string {
	m = state.EditableStatus(m)
	m.Status.Abandoned = abandon
	slot, r := m.GetSpec().GetSlot(), replace.Of(snapshot, m, time.Time{})
	switch {
	// Recovers means that m is a recovery machine: see abandonRecoveryEffect.
	case r.Recovers && abandon:
		return fmt.Sprintf("%s is replaced now, and %s", slot, abandonRecoveryEffect(snapshot, m))
	case findings.AwaitsPerson(m):
		return fmt.Sprintf("%s is replaced now, losing %s%s%s", slot, r.Unplanned().Loss(), r.Surprises(), poolview.LostWrites(snapshot, m))
	case r.Recovers:
		return fmt.Sprintf("%s will be replaced, and its kept disks at %s are still copied", slot, state.PlaceOf(m))
	case r.Block != nil:
		return fmt.Sprintf("%s will be replaced, losing %s, but not yet: %s", slot, r.Loss(), r.Block)
	}
	return fmt.Sprintf("%s will be replaced as soon as its pool can spare it, losing %s%s", slot, r.Loss(), r.Surprises())
}

// replaceEffect describes the effect of `provisionr machine replace`, for use where that command is suggested as a remedy.
func replaceEffect(snapshot *state.Snapshot, m *provisionrv1.Machine) string {
	r := replace.Of(snapshot, m, time.Time{})
	if r.Adopted {
		return "frees its name for another machine; " + findings.KeepsRunning
	}
	if findings.AwaitsPerson(m) {
		return deleteEffect(snapshot, m)
	}
	if r.Carrier != replace.NoCarrier {
		return "replaces it, losing " + r.Loss() + r.Surprises()
	}
	return "replaces it; its data is lost, except on kept disks" + r.Surprises()
}

// deleteEffect describes the effect of a command that deletes a machine at once.
func deleteEffect(snapshot *state.Snapshot, m *provisionrv1.Machine) string {
	surprises := replace.Of(snapshot, m, time.Time{}).Surprises()
	return "replaces it now; its data is lost, except on kept disks" + surprises + poolview.LostWrites(snapshot, m)
}

// abandonRecoveryEffect describes what happens to a slot's data if its recovery machine is abandoned. A recovery machine is launched where
// the slot's data is, so that the data can be copied from there to the slot's new provider.
func abandonRecoveryEffect(snapshot *state.Snapshot, m *provisionrv1.Machine) string {
	if before := replace.MovedFrom(snapshot, m); before != nil {
		return fmt.Sprintf("returns to the old disks at %s, without what was written since", state.PlaceOf(before))
	}
	return "leaves the data behind"
}

// addMoveProgress extends line, a machine's entry in a rollout's status, with the progress of its move to another provider or network.
// During a move, a slot (a stable name such as db-1) has two machines: the holder, which has the name, and the heir, which will take it
// over. line is unchanged if the slot is not moving.
func addMoveProgress(line *provisionrv1.RolloutMachine, snapshot *state.Snapshot, p *provisionrv1.Pool, slot poolview.Slot, decision replace.Decision) {
	holder, replacement := slot.Holder, snapshot.Machine(snapshot.Slot(slot.Name).GetHeir())
	// A holder that was started to copy the slot's data fails with the disks of an older spec if the pool has since returned to its place.
	failsWithOlderDisks := line.State == machineFailing && !state.Served(holder) && decision.Cause != replace.None
	switch {
	// The holder was started where the slot's data is (Recovers), but the spec does not say where that data should go.
	case (decision.Recovers || failsWithOlderDisks) && decision.Block.Ambiguous():
		line.Reason += "; " + decision.Block.String()
	case decision.Recovers:
		line.Reason += fmt.Sprintf("; its data is at %s, and is copied from there; `provisionr machine replace %s --abandon` %s",
			state.PlaceOf(holder), slot.Name, abandonRecoveryEffect(snapshot, holder))
		// A recovery machine has the slot's old disks, so it may not satisfy the pool's current spec. Do not show it as failing, because
		// only the move matters, and a failed move halts the rollout.
		responsive := !slot.Silent && holder.GetStatus().GetEvidence() == nil
		if line.State == machineFailing && responsive && p.GetRollout().GetHalted() == "" {
			line.State = machineChanging
		}
	}
	if replacement == nil || !decision.Moves {
		return
	}
	status, wait := replacement.GetStatus(), p.GetRollout().GetWait()
	progress := fmt.Sprintf("its replacement at %s is %s", state.PlaceOf(replacement), state.PhaseName(status.GetPhase()))
	// The leader removes a replacement's deadline once it is prepared to take over.
	prepared := status.GetPhase() == provisionrv1.Phase_PHASE_CONVERGING && status.GetDeadline() == nil && status.GetFailure() == nil
	switch {
	case status.GetFailure() != nil:
		progress += ": " + findings.Line(status.GetFailure())
	case prepared && wait.GetSlot() == slot.Name:
		progress = wait.GetMessage()
	case prepared:
		progress = fmt.Sprintf("its replacement at %s is prepared", state.PlaceOf(replacement))
	}
	if line.State == machineWaiting && !prepared {
		line.State, line.Reason = machineChanging, progress
		line.Since, line.Failure = status.GetSince(), state.WithRepair(replacement).GetStatus().GetFailure()
		return
	}
	line.Reason += "; " + progress
}
