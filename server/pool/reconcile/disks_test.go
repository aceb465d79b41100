package reconcile_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// withKeptDisk gives each machine a second disk of the given size that is kept when the machine is replaced.
func withKeptDisk(gib uint32) func(*provisionrv1.PoolSpec) {
	return func(s *provisionrv1.PoolSpec) {
		s.Hardware = &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1}, {SizeGib: gib, Keep: true}}}
	}
}

// disks returns the kept disks by slot; there is one for each at most.
func (w *world) disks(t *testing.T) map[string]*provisionrv1.KeptDisk {
	t.Helper()
	all, err := w.cloud.Provider(reconciletest.ClusterID).KeptDisks(context.Background(), "")
	for err != nil { // the cloud may be a faulty one
		all, err = w.cloud.Provider(reconciletest.ClusterID).KeptDisks(context.Background(), "")
	}
	disks := map[string]*provisionrv1.KeptDisk{}
	for _, d := range all {
		if other := disks[d.GetSlot()]; other != nil {
			t.Errorf("%s has the disks %v and %v", d.GetSlot(), other, d)
		}
		disks[d.GetSlot()] = d
	}
	return disks
}

// Machines are replaced by repair, by a hardware change, and by scaling to zero and back.
//
// Safeguard: A kept disk outlives its machine, and the slot's next machine gets it.
func TestKeptDisks(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		s := w.Start(ctx, nil)
		w.Pool("db", 2, withKeptDisk(2), replacesStopped)
		w.Until("two machines are ready", w.Ready("db", 2))
		before := w.disks(t)
		wantSameDisks := func(what string) {
			t.Helper()
			w.Until(what, w.Ready("db", 2))
			for slot, d := range w.disks(t) {
				if holder := w.Read().Slot(slot).GetHolder(); d.GetId() != before[slot].GetId() || d.GetMachine() != holder {
					t.Errorf("%s: %s is machine %s, its disk %v, before %v", what, slot, holder, d, before[slot])
				}
			}
		}
		id := w.change("db-1", func(i *providertest.Instance) bool { i.State = provider.Stopped; return false })
		w.Until("the dead machine is replaced", func(s *state.Snapshot) bool { return s.Slot("db-1").GetHolder() != id && w.Ready("db", 2)(s) })
		wantSameDisks("a machine died")
		// Although maxSurge allows it, no replacement may run beside the machine that has the disk.
		surge := uint32(1)
		w.Pool("db", 2, withKeptDisk(5), func(s *provisionrv1.PoolSpec) { s.Safety.MaxSurge, s.Hardware.Cpus = &surge, 2 })
		w.Until("the disks are larger", func(*state.Snapshot) bool {
			all := w.disks(t)
			return all["db-1"].GetSizeGib() == 5 && all["db-2"].GetSizeGib() == 5
		})
		wantSameDisks("a larger disk is wanted")
		s.Kill()
		w.Start(ctx, nil)
		w.Pool("db", 0, withKeptDisk(5))
		w.Until("no machine is left", func(*state.Snapshot) bool { return len(w.cloud.Instances()) == 0 && len(w.Machines("db")) == 0 })
		w.Pool("db", 2, withKeptDisk(5))
		wantSameDisks("the slots come back")
	})
}

// The machine lacks the new spec's second disk, so it stays on its old generation. The block must halt the rollout all the same.
func TestDiskThatChangedPositionWhileScaledAwayHaltsTheRollout(t *testing.T) {
	dataOn := func(disks ...*provisionrv1.Disk) func(*provisionrv1.PoolSpec) {
		return func(s *provisionrv1.PoolSpec) {
			s.Hardware = &provisionrv1.Hardware{Disks: disks}
			s.Filesystems = []*provisionrv1.Filesystem{{Path: "/data", Label: "data", Disk: uint32(len(disks))}}
		}
	}
	kept, scratch := &provisionrv1.Disk{SizeGib: 2, Keep: true}, &provisionrv1.Disk{SizeGib: 1}
	inWorld(t, func(ctx context.Context, w *world) {
		server := w.Start(ctx, nil)
		w.Pool("db", 1, dataOn(kept))
		w.Until("it is proven", provenOnAll)
		// A server that acted between the two changes would delete the machine. Its successor would then wait, with nothing to halt.
		server.Kill()
		w.Pool("db", 0, dataOn(scratch, kept))
		w.Pool("db", 1, dataOn(scratch, kept))
		w.Start(ctx, nil)
		w.Until("the rollout halts with the reason", func(s *state.Snapshot) bool {
			return strings.Contains(s.Pool("db").GetRollout().GetHalted(), "is on kept disk 1, and the pool would mount disk 2 there")
		})
	})
}

// If a pool's placement excludes the zone of a kept disk, the launch waits and the status explains why.
func TestDiskOfAnotherZone(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		in := func(zone string) func(*provisionrv1.PoolSpec) {
			return func(s *provisionrv1.PoolSpec) { s.Placement = &provisionrv1.Placement{Zones: []string{zone}} }
		}
		w.Start(ctx, nil)
		w.Pool("db", 1, withKeptDisk(2), in("sim-b"))
		w.Until("it is ready", w.Ready("db", 1))
		before := w.disks(t)["db-1"]
		w.Pool("db", 1, withKeptDisk(2), in("sim-a"))
		w.Until("the pool says what it waits for", func(s *state.Snapshot) bool {
			message := poolview.Of(s, s.Pool("db")).Status().GetMessage()
			return strings.Contains(message, "disk 2 of db-1 ("+before.GetId()+") is in zone sim-b, and machines are offered in sim-a")
		})
		w.Pool("db", 1, withKeptDisk(2))
		w.Until("it is ready in the disk's zone", w.Ready("db", 1))
		if d := w.disks(t)["db-1"]; d.GetId() != before.GetId() || d.GetMachine() != w.Read().Slot("db-1").GetHolder() {
			t.Errorf("the disk is %v, it was %v", d, before)
		}
	})
}

// TestKeptDisksOnAFaultyCloud kills leaders and machines while a fifth of all calls fail: no slot ever has a second disk.
func TestKeptDisksOnAFaultyCloud(t *testing.T) {
	seeds := uint64(5)
	if !depth.Full() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cloud := &providertest.Cloud{
				Seed: seed, Latency: 100 * time.Millisecond, Lag: 2 * time.Second, FaultRate: 0.2,
				Capabilities: provider.Capabilities{SettleWindow: 5 * time.Second},
			}
			w := &world{cloud: cloud, allowRelaunches: true}
			reconciletest.Run(t, reconciletest.Config{
				Providers: map[string]provider.Provider{"local": cloud.Provider(reconciletest.ClusterID)},
				Instances: w.instances, Patience: 6 * time.Hour,
			}, func(ctx context.Context, inner *reconciletest.World) {
				w.World = inner
				s := w.Start(ctx, nil)
				w.Pool("db", 3, withKeptDisk(2), replacesStopped)
				w.Until("three machines are ready", w.Ready("db", 3))
				before := w.disks(t)
				for i := range 6 {
					instances := cloud.Instances()
					if len(instances) > 0 {
						cloud.Change(instances[i%len(instances)].MachineID, func(i *providertest.Instance) bool { i.State = provider.Stopped; return false })
					}
					time.Sleep(time.Duration(5+(seed+uint64(i))%7) * 10 * time.Second)
					if i%2 == 0 {
						s.Kill()
					} else {
						s.Depose()
					}
					s = w.Start(ctx, nil)
				}
				w.Until("three machines are ready again", func(s *state.Snapshot) bool {
					w.deleteMachinesInOutage(s)
					return w.Ready("db", 3)(s)
				})
				after := w.disks(t)
				if len(before) != 3 || len(after) != 3 {
					t.Errorf("disks %v became %v", before, after)
				}
				for slot, d := range after {
					if d.GetId() != before[slot].GetId() || d.GetMachine() != w.Read().Slot(slot).GetHolder() {
						t.Errorf("%s has %v, it had %v:\n%s", slot, d, before[slot], w.Describe())
					}
				}
			})
		})
	}
}
