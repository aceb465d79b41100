package why

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/poolview"
	"github.com/provisionr/provisionr/server/state"
)

// addMove makes a machine's line in a rollout say what the move of its slot waits for, if it moves.
func addMove(line *provisionrv1.RolloutMachine, snapshot *state.Snapshot, p *provisionrv1.Pool, slot poolview.Slot) {
	holder, heir := slot.Holder, snapshot.Machine(snapshot.Slot(slot.Name).GetHeir())
	if snapshot.Recovers(snapshot.PoolOf(holder), holder) {
		instead := "leaves the data behind"
		if before := snapshot.MovedFrom(holder); before != nil {
			instead = fmt.Sprintf("returns to the old disks at %s, without what was written since", state.PlaceOf(before))
		}
		line.Reason += fmt.Sprintf("; its data is at %s, and is copied from there; `provisionr machine replace %s` %s",
			state.PlaceOf(holder), slot.Name, instead)
	}
	if heir == nil || state.PlaceOf(heir) == state.PlaceOf(holder) {
		return
	}
	status, wait := heir.GetStatus(), p.GetRollout().GetWait()
	doing := fmt.Sprintf("its replacement at %s is %s", state.PlaceOf(heir), state.PhaseName(status.GetPhase()))
	prepared := status.GetPhase() == provisionrv1.Phase_PHASE_CONVERGING && status.GetDeadline() == nil && status.GetFailure() == nil
	switch {
	case status.GetFailure() != nil:
		doing += ": " + findings.Line(status.GetFailure())
	case prepared && wait.GetSlot() == slot.Name:
		doing = wait.GetMessage()
	case prepared:
		doing = fmt.Sprintf("its replacement at %s is prepared", state.PlaceOf(heir))
	}
	if line.State == machineWaiting && !prepared {
		line.State, line.Reason, line.Since, line.Failure = machineChanging, doing, status.GetSince(), status.GetFailure()
		return
	}
	line.Reason += "; " + doing
}
