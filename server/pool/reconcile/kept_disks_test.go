package reconcile_test

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/keptdisk"
)

// detached returns the data disk of web-1 as a provider lists it while it is attached to no instance. Each move to another provider
// gives web-1 a new set of disks: set 0 is the original, set 1 its copy, and set 3 the copy of that copy.
func detached(provider string, set uint32) keptdisk.Disk {
	return keptdisk.Disk{Provider: provider, KeptDisk: &provisionrv1.KeptDisk{Id: "vol", Slot: "web-1", Number: 1, Set: set}}
}

// expectContent checks how an old disk is classified for users: Superseded if its data lives on in a copy, and NotCopied if it does
// not.
func (m *moveFixture) expectContent(d keptdisk.Disk, want keptdisk.Content) {
	m.t.Helper()
	if got := d.Content(m.Read()); got != want {
		m.t.Errorf("set %d at %s is %s, want %s", d.GetSet(), d.Provider, got, want)
	}
}

// Safeguard: A disk is called superseded only while verified copies lead from it to a current disk.
func TestOnlyCopiedDisksAreSuperseded(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		for _, at := range []string{"b", "c"} {
			m.applyAt(at)
			m.waitUntilAllAt(at)
			m.expectContent(detached("a", 0), keptdisk.Superseded)
		}
		// With moveData "drain", the slot starts on empty disks, so the disk left at c has no copy.
		m.applyAt("a", func(s *provisionrv1.PoolSpec) { s.Rollout.MoveData = "drain" })
		m.waitUntilAllAt("a")
		m.expectContent(detached("c", 3), keptdisk.NotCopied)
	})
}

// An old disk is "superseded" while a copy of its data exists. Deleting the copy changes it to "not copied".
func TestOriginalIsNotCopiedOnceItsCopyIsDeleted(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		m.applyAt("b")
		m.waitUntilAllAt("b")
		m.minReady = 0
		m.Remove("pools", "web")
		m.Until("the pool is gone", func(s *state.Snapshot) bool { return s.Pool("web") == nil })
		m.expectContent(detached("a", 0), keptdisk.Superseded)
		deletion := &raftlogv1.DeleteDisk{Provider: "b", Disk: detached("b", 1).KeptDisk}
		if err := m.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_DeleteDisk{DeleteDisk: deletion}}); err != nil {
			t.Fatal(err)
		}
		m.expectContent(detached("a", 0), keptdisk.NotCopied)
	})
}

// Safeguard: Neither the source nor the target of a move can be deleted until the slot is ready on the copy.
func TestMoveNeedsBothDisks(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		m.applyAt("b")
		m.Until("web-1 has moved", func(s *state.Snapshot) bool {
			holder := s.Machine(s.Slot("web-1").GetHolder())
			moved := holder.GetSpec().GetProvider() == "b" && state.Served(holder)
			if !moved && (detached("a", 0).CheckUnused(s) == nil || detached("b", 1).CheckUnused(s) == nil) {
				t.Fatalf("a disk can be deleted:\n%s", m.Describe())
			}
			return moved
		})
		m.waitUntilAllAt("b")
		if err := detached("a", 0).CheckUnused(m.Read()); err != nil {
			t.Error(err)
		}
	})
}

// The disk was enlarged to 60 GiB outside Provisionr. Its copy must get that size, not the 1 GiB of the manifest.
func TestCopyIsAsLargeAsTheOriginal(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		a := m.clouds["a"].Provider(reconciletest.ClusterID)
		originals, err := a.KeptDisks(context.Background(), "web-1")
		if err == nil {
			err = a.GrowKeptDisk(context.Background(), originals[0].GetId(), 60)
		}
		if err != nil {
			t.Fatal(err)
		}
		m.applyAt("b")
		m.waitUntilAllAt("b")
		copies, err := m.clouds["b"].Provider(reconciletest.ClusterID).KeptDisks(context.Background(), "web-1")
		if err != nil || copies[0].GetSizeGib() != 60 || m.Read().DiskHome("web-1").GetDisks()[0].GetSizeGib() != 60 {
			t.Errorf("got %v (%v) and the record %v, want 60 GiB", copies, err, m.Read().DiskHome("web-1"))
		}
	})
}
