package fsm

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// initialize returns the command with which a machine requests, or reports the completion of, a service's once-per-pool initialization.
func initialize(machine string, epoch uint32, completed bool) *raftlogv1.Command {
	c := &raftlogv1.InitializeService{Machine: machine, Service: "db.service", Epoch: epoch, Completed: completed}
	return &raftlogv1.Command{Kind: &raftlogv1.Command_InitializeService{InitializeService: c}}
}

// Safeguard: An initialize command that has succeeded runs again in its pool only for a higher epoch.
func TestInitializationHappensOnce(t *testing.T) {
	w := newServingPool(t)
	w.must(initialize("m-1", 0, false))
	w.must(initialize("m-1", 0, true))
	w.must(put(pool("zk", 3, "renamed")))
	w.must(scale("zk", 4))
	w.must(steer(&raftlogv1.SteerRollout{Pool: "zk", Paused: new("for a while")}))
	w.mustRefuse(errs.Conflict, initialize("m-1", 0, false))
	w.terminate("m-1", ready)
	w.mustRefuse(errs.Conflict, initialize("m-2", 0, false))
	w.must(initialize("m-2", 1, false))
}

func TestUnfinishedInitializationPassesOnWhenItsMachineIsGone(t *testing.T) {
	w := newServingPool(t)
	w.must(initialize("m-1", 0, false))
	w.must(initialize("m-1", 0, false))
	w.mustRefuse(errs.Conflict, initialize("m-2", 0, false))
	w.terminate("m-1", ready)
	w.must(initialize("m-2", 0, false))
}

// Safeguard: A size below keepAtLeast is refused.
func TestKeepAtLeast(t *testing.T) {
	w, guarded := newServingPool(t), pool("zk", 3)
	guarded.GetPool().Spec.Safety = &provisionrv1.Safety{KeepAtLeast: 2}
	w.must(put(guarded))
	w.mustRefuse(errs.Conflict, scale("zk", 1))
	w.must(scale("zk", 2))
	w.mustRefuse(errs.Conflict, removeMachine("m-1"))
}
