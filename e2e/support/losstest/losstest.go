// Package losstest approves losses for tests that send commands to the state machine without a plan.
package losstest

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
)

// spareSlots is how many slots a test may add to a pool while a change rolls out.
const spareSlots = 20

// Approved returns the command with the consent to every loss in the pools that it applies.
func Approved(s *state.Snapshot, command *raftlogv1.Command) *raftlogv1.Command {
	if s.FeatureLevel() < state.LevelLosses {
		return command
	}
	command.Consents = map[string]*provisionrv1.Consents{}
	for _, o := range command.GetApplyObjects().GetObjects() {
		name, consents := o.GetPool().GetMetadata().GetName(), &provisionrv1.Consents{}
		for n := range max(o.GetPool().GetSpec().GetSize(), s.Pool(name).GetSpec().GetSize()) + spareSlots {
			for _, kind := range []loss.Kind{loss.Remove, loss.Replace, loss.LeaveDisk} {
				loss.Allow(consents, kind, provisionrv1.Permission_PERMISSION_PLAN, 0, n+1)
			}
		}
		command.Consents[name] = consents
	}
	return command
}

// Replace returns a person's request to replace a machine, which permits its deletion.
func Replace(id string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ReplaceMachine{ReplaceMachine: &raftlogv1.ReplaceMachine{Id: id, Reason: "the test asks"}}}
}
