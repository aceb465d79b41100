package reconcile_test

import (
	"context"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// provenOnAll is the condition that the newest generation of the pool db is proven on all its machines.
func provenOnAll(s *state.Snapshot) bool { return s.CurrentRevision(s.Pool("db")).GetProven() }

// wantDisks checks that the pool db has its first three machines, each with a disk of that size.
func (w *world) wantDisks(t *testing.T, gib uint32) {
	t.Helper()
	if created := w.events("MachineCreated"); created != 3 || !w.Ready("db", 3)(w.Read()) {
		t.Errorf("%d machines were created, want 3 that are ready:\n%s", created, w.Describe())
	}
	for slot, d := range w.disks(t) {
		if d.GetSizeGib() != gib {
			t.Errorf("%s has %d GiB, want %d", slot, d.GetSizeGib(), gib)
		}
	}
}

// Safeguard: A new size neither shrinks a kept disk nor replaces its machine.
func TestDisksGrowInPlaceAndNeverShrink(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		s := w.Start(ctx, nil)
		w.Pool("db", 3, withKeptDisk(2))
		w.Until("it is proven", provenOnAll)
		// The provider grows a disk from 2 to 5 GiB, but its response is lost and the leader dies. The next leader must finish the job.
		w.cloud.SetFault(func(op, _ string) error {
			if op == "lost-grow-disk" {
				return provider.Errorf(provider.Unknown, "no answer")
			}
			return nil
		})
		w.Pool("db", 3, withKeptDisk(5))
		w.Until("a disk has grown without a record", func(*state.Snapshot) bool { return w.cloud.Calls("grow-disk") > 0 })
		s.Kill()
		w.cloud.SetFault(nil)
		w.Start(ctx, nil)
		w.Until("the larger disks are proven", provenOnAll)
		w.wantDisks(t, 5)
		// The fake desired-state hash ends with the grown size of each disk, which shows that the agent has been told the new size.
		for _, m := range w.Machines("db") {
			if hash := m.GetStatus().GetAgent().GetDesiredHash(); !strings.HasSuffix(hash, "[0 5]") {
				t.Errorf("the rollout has ended while the agent of %s has %s", m.GetSpec().GetSlot(), hash)
			}
		}
		// Smaller sizes are accepted, but leave the disks as they are.
		for _, gib := range []uint32{2, 1} {
			w.Pool("db", 3, withKeptDisk(gib))
			w.Until("the smaller size is proven", provenOnAll)
			w.wantDisks(t, 5)
		}
		// Growing needs no turn (permission to interrupt services).
		if grown, turns := w.events("DiskGrown"), w.events("TurnBegun"); grown != 3 || turns != 0 {
			t.Errorf("%d disks have grown in %d turns, want 3 in none", grown, turns)
		}
	})
}

// Safeguard: If a provider refuses to grow a disk, the rollout halts with the machine in service.
func TestRefusedGrowthHaltsWithoutReplacingMachines(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("db", 3, withKeptDisk(2))
		w.Until("it is proven", provenOnAll)
		w.cloud.SetFault(func(op, _ string) error {
			if op == "grow-disk" {
				return provider.Errorf(provider.QuotaExceeded, "no more storage")
			}
			return nil
		})
		w.Pool("db", 3, withKeptDisk(5))
		w.Until("the rollout halts with the reason", func(s *state.Snapshot) bool {
			halted := s.Pool("db").GetRollout().GetHalted()
			return strings.Contains(halted, "db-1 fails with it: provider/local: disk 2 does not grow to 5 GiB: no more storage")
		})
		w.wantDisks(t, 2)
		if f := w.Read().MachineNamed("db-2").GetStatus().GetFailure(); f.GetKind() != provisionrv1.FailureKind_FAILURE_KIND_UNSPECIFIED {
			t.Errorf("db-2 is in the second wave, but has %v", f)
		}
		w.cloud.SetFault(nil)
		w.Until("the rollout goes on by itself", provenOnAll)
		w.wantDisks(t, 5)
	})
}
