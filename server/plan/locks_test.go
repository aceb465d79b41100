package plan

import (
	"fmt"
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// lockedState returns a state with a pool of one machine. lock describes the pool's package lock: "off", "pending", "failing", or the
// lock ID "1" or "2". The ID is also the locked version of the package app.
func lockedState(t *testing.T, generation uint64, lock string) *state.Snapshot {
	r := &provisionrv1.Revision{Pool: "web", Generation: generation, Spec: &provisionrv1.PoolSpec{Size: 1, PackageLock: "auto"}}
	switch lock {
	case "off":
		r.Spec.PackageLock = ""
	case "failing":
		r.LockFailure = "no such package"
	case "1", "2":
		r.PackageLock = lock
	}
	store := state.New()
	tx := store.Begin()
	for _, id := range []string{"1", "2"} {
		tx.Put(&provisionrv1.PackageLock{Id: id, Packages: []*provisionrv1.LockedPackage{{Name: "app", Version: id, Security: id == "2"}}})
	}
	tx.Put(r)
	tx.Put(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web", Generation: generation}, Spec: r.Spec})
	tx.Put(&provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: "m-1"}, Spec: &provisionrv1.MachineSpec{Pool: "web", Index: 1}})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	return store.Read()
}

// A package lock pins a pool's exact package versions. Each case changes the lock, and expects the plan to mention the consequence.
func TestPlanDescribesPackageLockChanges(t *testing.T) {
	for _, test := range []struct{ from, to, want string }{
		{"off", "pending", "may restart its services"}, // The versions are not resolved yet, so restarts are only possible.
		{"off", "1", "upgraded or downgraded"},         // The existing machine must change to the locked versions.
		{"1", "2", "2 (security)"},                     // Version 2 of app is a security update.
		{"1", "off", "no longer locked"},
	} {
		r := &Plan{Request: Request{Before: lockedState(t, 1, test.from)}, After: lockedState(t, 2, test.to)}
		c := &provisionrv1.Change{Name: "web", Fields: lockFields(r.After, r.Before.Revision("web", 1), r.After.Revision("web", 2))}
		r.describeLock(r.Before.Pool("web"), c)
		if !strings.Contains(fmt.Sprint(c), test.want) {
			t.Errorf("from %s to %s: %v lacks %q", test.from, test.to, c, test.want)
		}
	}
}

// A wait for a pool continues while its package lock is being resolved, and ends as halted if resolving fails.
func TestWaitForLock(t *testing.T) {
	for lock, want := range map[string]provisionrv1.WaitResult{"pending": poolview.Undecided, "failing": poolview.Halted} {
		s, start := lockedState(t, 1, lock), time.Unix(1e9, 0)
		got := new(poolview.Statuses).Verdict(s, poolview.NewGoal(s, "web", 0, start), start.Add(poolview.StallAfter))
		if got.Result != want || !strings.Contains(got.Message, "be resolved") {
			t.Errorf("%s: got %s (%s), want %s", lock, got.Result, got.Message, want)
		}
	}
}

// A cluster that can still return to the previous release stores nothing that this release would take for the ID of a lock.
func TestDefaultLockBeginsWithItsFeatureLevel(t *testing.T) {
	for level, want := range map[uint32]string{state.LevelSafeDefaults - 1: "", state.LevelSafeDefaults: "default"} {
		store := state.New()
		tx := store.Begin()
		tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: level})
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		exported := &provisionrv1.PoolSpec{Os: &provisionrv1.OperatingSystem{Distribution: "debian"}, PackageLock: "default"}
		lockByDefault(store.Read(), []*provisionrv1.Object{state.ObjectOf(&provisionrv1.Pool{Spec: exported})})
		if exported.PackageLock != want {
			t.Errorf("level %d: got packageLock %q, want %q", level, exported.PackageLock, want)
		}
	}
}
