package restored

import (
	"fmt"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// unconfirmedMoves returns the slots whose data may have moved to other kept disks since the snapshot. Only the receipt of the newer machine
// shows that a move has finished. Without it, the slot goes on with the disks that the snapshot names.
func unconfirmedMoves(s *state.Snapshot) (all []*difference) {
	canMove := len(slices.Collect(s.Providers())) > 1
	for home := range s.DiskHomes() {
		name := home.GetSlot()
		holder := s.Machine(s.Slot(name).GetHolder())
		if s.Slot(name) == nil || home.GetReleased() || state.Served(holder) && s.Compared(holder) {
			continue
		}
		var sign string
		switch {
		case home.GetBegun().GetSet() > home.GetSet():
			sign = "a move of its data had begun before the snapshot, and no agent has shown how it ended"
		case canMove && holder.GetStatus().GetPhase() <= provisionrv1.Phase_PHASE_LAUNCHING:
			sign = "its machine is gone, and no agent has shown whether its data has moved to another provider"
		default:
			continue
		}
		pool, _ := state.SplitSlot(name)
		all = append(all, &difference{
			Kind: "slot", Name: name, Pool: pool, Loss: true,
			Message: sign + "; if its newest machine has stopped, start it at its provider before you resume",
			OnResume: fmt.Sprintf("if %s has moved, it returns to the old disks at provider %s, without what was written since the move",
				name, home.GetProvider()),
		})
	}
	return all
}
