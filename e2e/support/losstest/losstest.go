// Package losstest helps tests that send commands directly to the state machine. The state machine allows a loss, such as removing or
// replacing a machine, only with a permission, which normally comes from a plan that a user has approved. This package supplies such
// permissions without a plan.
package losstest

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
)

// spareSlots is how many slots a test may add to a pool while a change rolls out.
const spareSlots = 20

// Approved adds to command the consent to remove or replace machines, and to leave disks behind, for every slot of the pools that the
// command applies. It returns command.
func Approved(s *state.Snapshot, command *raftlogv1.Command) *raftlogv1.Command {
	command.Consents = map[string]*provisionrv1.Consents{}
	for _, o := range command.GetApplyObjects().GetObjects() {
		name := o.GetPool().GetMetadata().GetName()
		size := max(o.GetPool().GetSpec().GetSize(), s.Pool(name).GetSpec().GetSize())
		consents := &provisionrv1.Consents{}
		for n := range size + spareSlots {
			for _, kind := range []loss.Kind{loss.Remove, loss.Replace, loss.LeaveDisk} {
				loss.Allow(consents, kind, provisionrv1.Permission_PERMISSION_PLAN, 0, n+1)
			}
		}
		command.Consents[name] = consents
	}
	return command
}

// Replace returns the command for a user's request to replace a machine. The request itself permits the machine's deletion.
func Replace(id string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ReplaceMachine{ReplaceMachine: &raftlogv1.ReplaceMachine{Id: id, Reason: "the test asks"}}}
}
