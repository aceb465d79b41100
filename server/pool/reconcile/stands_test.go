package reconcile

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

// moveTo returns the planner's action that changes the phase of machine m-1.
func moveTo(phase provisionrv1.Phase) planner.Action {
	return planner.Action{Op: planner.Move, Machine: "m-1", Phase: &raftlogv1.SetPhase{To: phase}}
}

// Safeguard: A step that deletes or interrupts never waits in a queue, but is decided anew.
func TestDisruptiveActionsNeedAFreshPlan(t *testing.T) {
	// The control loop may queue an action and start it some seconds after it was planned, if mayWait allows that. None of these
	// actions may be queued, because the state may have changed by then.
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
		written any  // the record that changes while the action for m-1 is queued
		want    bool // whether the action is still valid
	}{
		"its machine":     {written: machine("m-1"), want: false},
		"another machine": {written: machine("m-2"), want: true},
		"its pool":        {written: pool("web"), want: false},
		"another pool":    {written: pool("db"), want: true},
		// A proof is the result of a check on a machine.
		"its proof":       {written: &provisionrv1.Proof{Machine: "m-1"}, want: false},
		"another's proof": {written: &provisionrv1.Proof{Machine: "m-2"}, want: true},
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
