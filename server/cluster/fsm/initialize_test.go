package fsm

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// initialize returns a command about a service's one-time initialization, such as creating a database, which only one machine of a pool
// may run. If completed is false, the machine claims the right to run it. If it is true, the machine reports success. A user raises the
// epoch to have the service initialized again.
func initialize(machine string, epoch uint32, completed bool) *raftlogv1.Command {
	c := &raftlogv1.InitializeService{Machine: machine, Service: "db.service", Epoch: epoch, Completed: completed}
	return &raftlogv1.Command{Kind: &raftlogv1.Command_InitializeService{InitializeService: c}}
}

// Safeguard: An initialize command that has succeeded runs again in its pool only for a higher epoch.
func TestInitializationHappensOnce(t *testing.T) {
	w := newServingPool(t)
	w.mustApply(initialize("m-1", 0, false))
	w.mustApply(initialize("m-1", 0, true))
	// The record survives changes of the pool and the loss of m-1, so epoch 0 cannot be claimed again.
	w.mustApply(put(pool("zk", 3, "renamed")))
	w.mustApply(scale("zk", 4))
	w.mustApply(steer(&raftlogv1.SteerRollout{Pool: "zk", Paused: new("for a while")}))
	w.mustRefuse(errs.Conflict, initialize("m-1", 0, false))
	w.terminate("m-1", ready)
	w.mustRefuse(errs.Conflict, initialize("m-2", 0, false))
	w.mustApply(initialize("m-2", 1, false)) // Epoch 1 is new.
}

func TestUnfinishedInitializationPassesOnWhenItsMachineIsGone(t *testing.T) {
	w := newServingPool(t)
	w.mustApply(initialize("m-1", 0, false))
	w.mustApply(initialize("m-1", 0, false))                 // Repeating a claim is harmless.
	w.mustRefuse(errs.Conflict, initialize("m-2", 0, false)) // m-1 has the claim.
	w.terminate("m-1", ready)
	w.mustApply(initialize("m-2", 0, false))
}

// Safeguard: A size below keepAtLeast is refused.
func TestKeepAtLeast(t *testing.T) {
	w, guarded := newServingPool(t), pool("zk", 3)
	guarded.GetPool().Spec.Safety = &provisionrv1.Safety{KeepAtLeast: 2}
	w.mustApply(put(guarded))
	w.mustRefuse(errs.Conflict, scale("zk", 1))
	w.mustApply(scale("zk", 2))
	w.mustRefuse(errs.Conflict, removeMachine("m-1")) // This would also leave only one machine.
}
