package reconcile_test

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/server/state"
)

// Growing a pool creates a new generation (version) of its spec, which must be recorded as verified ("proven") on every machine. For
// the existing machines that must take one Raft command, not one each. A record's version index identifies the command that last wrote
// it.
func TestOneCommandProvesAResizeOnAllMachines(t *testing.T) {
	const size = 12
	inWorld(t, func(ctx context.Context, w *world) {
		proven := func(generation uint64) func(*state.Snapshot) bool {
			return func(s *state.Snapshot) bool { return s.LastProven("web", 0).GetGeneration() == generation }
		}
		w.Start(ctx, nil)
		w.Pool("web", size)
		w.Until("the pool is proven", proven(1))
		w.Pool("web", size+1)
		w.Until("the new size is proven", proven(2))
		commands := map[uint64]bool{}
		for _, m := range w.Machines("web") {
			if m.GetSpec().GetIndex() <= size {
				commands[m.GetMetadata().GetVersion().GetIndex()] = true
			}
		}
		if len(commands) != 1 {
			t.Errorf("the %d earlier machines were last written by %d commands, want 1", size, len(commands))
		}
	})
}
