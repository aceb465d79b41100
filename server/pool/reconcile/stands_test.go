package reconcile

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

func moveTo(phase provisionrv1.Phase) planner.Action {
	return planner.Action{Op: planner.Move, Machine: "m-1", Phase: &raftlogv1.SetPhase{To: phase}}
}

// Safeguard: A step that deletes or interrupts never waits in a queue, but is decided anew.
func TestDisruptiveActionsNeedAFreshPlan(t *testing.T) {
	actions := []planner.Action{{Op: planner.Create, AsReplacement: true}}
	for _, op := range []planner.Op{
		planner.Fail, planner.Terminate, planner.Restart, planner.Prune, planner.Reap, planner.HandOver, planner.Reboot, planner.Release,
		planner.BeginTurn, planner.Leave, planner.Expire, planner.Undo, planner.DeleteFirewall,
	} {
		actions = append(actions, planner.Action{Op: op})
	}
	for phase := provisionrv1.Phase_PHASE_DEGRADED; phase <= provisionrv1.Phase_PHASE_FAILED; phase++ {
		actions = append(actions, moveTo(phase))
	}
	for _, a := range actions {
		if mayWait(a) {
			t.Errorf("%s may start from an old plan", a)
		}
	}
}

// Safeguard: A queued move to ready is dropped if its machine, pool or proof changes.
func TestQueuedMoveIsDroppedWhenItsRecordsChange(t *testing.T) {
	machine := func(id string) any {
		return &provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: id}, Spec: &provisionrv1.MachineSpec{Pool: "web"}}
	}
	pool := func(name string) any { return &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: name}} }
	for name, c := range map[string]struct {
		written any
		want    bool
	}{
		"its machine": {machine("m-1"), false}, "another machine": {machine("m-2"), true},
		"its pool": {pool("web"), false}, "another pool": {pool("db"), true},
		"its proof": {&provisionrv1.Proof{Machine: "m-1"}, false}, "another's proof": {&provisionrv1.Proof{Machine: "m-2"}, true},
	} {
		store := state.New()
		put := func(row any) *state.Snapshot {
			tx := store.Begin()
			tx.Put(row)
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
			store.Publish()
			return store.Read()
		}
		put(pool("web"))
		q := queue{snapshot: put(machine("m-1"))}
		if got := q.stillValid(moveTo(provisionrv1.Phase_PHASE_READY), put(c.written)); got != c.want {
			t.Errorf("after a write of %s the action is still valid: %v, want %v", name, got, c.want)
		}
	}
}
