package reconcile_test

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A move halts because the data does not fit on the new disk. Raising the disk's size in the spec, as the agent advises, must let it
// finish.
func TestLargerSizeReachesACopyThatLacksSpace(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		// The pool has three machines at provider a, each with a disk of 1 GiB. All must stay ready while the move to b is stuck.
		m.minReady = 3
		m.applyAt("b")
		m.stallCopy(false, "no room") // Fails the first pass of the copy, not the final pass.
		m.waitForHalt("no room")
		m.applyAt("b", func(s *provisionrv1.PoolSpec) { s.Hardware.Disks[0].SizeGib = 2 })
		m.Until("the new machine has the larger disk", func(s *state.Snapshot) bool {
			return state.DiskGib(s.Machine(s.Slot("web-1").GetHeir()), 1) == 2
		})
		// Let the copies succeed. The machines then stop one at a time to finish their moves.
		m.minReady = 2
		m.SetCopies(nil)
		m.waitUntilAllAt("b")
	})
}
