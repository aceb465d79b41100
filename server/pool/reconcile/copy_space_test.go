package reconcile_test

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// The agent names a larger size as the remedy when the data does not fit.
func TestLargerSizeReachesACopyThatLacksSpace(t *testing.T) {
	moving(t, withData, nil, func(m *mover) {
		m.least = 3
		m.to("b")
		m.stall(false, "no room")
		m.halts("no room")
		m.to("b", func(s *provisionrv1.PoolSpec) { s.Hardware.Disks[0].SizeGib = 2 })
		m.Until("the new machine has the larger disk", func(s *state.Snapshot) bool {
			return state.DiskGib(s.Machine(s.Slot("web-1").GetHeir()), 1) == 2
		})
		m.least = 2
		m.SetCopies(nil)
		m.arrives("b")
	})
}
