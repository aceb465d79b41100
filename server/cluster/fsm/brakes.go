package fsm

import (
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/replay"
)

// brakesOn returns the brakes that are applied to a machine. The state machine asks again what the leader has asked, because a brake may
// have been applied since. Its errors are part of the replicated state, so they do not use the words of [brake.Set.Explain].
func (a *applier) brakesOn(m *provisionrv1.Machine) brake.Set {
	ignored := (brake.RunHold | brake.BackupHold).If(a.Replays(replay.HoldsBindOnlyTheLeader))
	return brake.On(&a.Snapshot, a.Pool(m.GetSpec().GetPool()), m) &^ ignored
}

// refuseRepair returns an error if a brake stops the start or restart of a machine. done is "started" or "restarted".
func (a *applier) refuseRepair(m *provisionrv1.Machine, repair brake.Action, done string) *errs.Error {
	switch brakes := a.brakesOn(m).Against(repair); {
	case brakes.Has(brake.Pauses):
		return errs.New(errs.Conflict, "machine %s is not %s while its pool is paused", m.GetSpec().GetSlot(), done)
	case brakes.Has(brake.Holds):
		return errs.New(errs.Conflict, "machine %s is not %s while it is held", m.GetSpec().GetSlot(), done)
	}
	return nil
}

// refuseIfHeld returns an error if a hold stops an action that interrupts or removes a machine.
func (a *applier) refuseIfHeld(m *provisionrv1.Machine, action brake.Action) *errs.Error {
	switch pool := a.Pool(m.GetSpec().GetPool()); {
	case m.GetMetadata().GetDeleted() != nil, pool == nil, pool.GetMetadata().GetDeleted() != nil:
		action = brake.Delete
	case provider.Reclaims(m.GetStatus().GetNotice()):
		action = brake.ReplaceReclaimed
	}
	if !a.brakesOn(m).Against(action).Has(brake.Holds) {
		return nil
	}
	slot, hold := m.GetSpec().GetSlot(), a.HoldOf(m)
	return errs.New(errs.Conflict, "%s is %s", slot, findings.Held(hold)).
		WithHint("`%s` ends the hold", findings.HoldRemedy(slot, hold).GetCommand())
}

// mayExpire reports whether no brake keeps a pool whose ttl has ended.
func (a *applier) mayExpire(pool *provisionrv1.Pool) bool {
	ignored := brake.Holds.If(a.Replays(replay.HoldsBindOnlyTheLeader))
	return !(brake.OnAny(&a.Snapshot, pool) &^ ignored).Stop(brake.ExpirePool)
}

// refuseDuringRecovery stops the commands that launch, interrupt or delete. The leader's loops send none during a recovery, but one may
// have been on its way when the snapshot was restored.
func (a *applier) refuseDuringRecovery(c *raftlogv1.Command) *errs.Error {
	if brake.Recovery.If(a.Recovering()).Stop(actionOf(c)) {
		return errs.New(errs.Conflict, state.RecoveryWait).WithHint(state.RecoveryHint)
	}
	return nil
}

// actionOf returns the action that a command is a part of. If it can serve several, that is the one which the fewest brakes stop.
func actionOf(c *raftlogv1.Command) brake.Action {
	switch c.GetKind().(type) {
	case *raftlogv1.Command_CreateMachine, *raftlogv1.Command_BeginLaunch, *raftlogv1.Command_ReleaseGeneration, *raftlogv1.Command_Autoscale:
		return brake.Launch
	case *raftlogv1.Command_HandOver:
		return brake.ReplaceReclaimed
	case *raftlogv1.Command_BeginTurn:
		return brake.Mend
	case *raftlogv1.Command_BeginReboot:
		return brake.Reboot
	case *raftlogv1.Command_RecordRestart:
		return brake.Restart
	case *raftlogv1.Command_RecordStart:
		return brake.Start
	case *raftlogv1.Command_RecordLastBackup:
		return brake.BackUp
	case *raftlogv1.Command_ExpirePool:
		return brake.ExpirePool
	case *raftlogv1.Command_StageTurn, *raftlogv1.Command_DeleteInstance, *raftlogv1.Command_DeleteDisk, *raftlogv1.Command_ForgetLocks:
		return brake.Maintain
	case *raftlogv1.Command_AdvanceRun, *raftlogv1.Command_SeeTriggers:
		return brake.Run
	case *raftlogv1.Command_StartRun:
		// A user may still start a run, which then waits for the recovery to end.
		if start := c.GetStartRun(); start.GetRun().GetParent() != "" || start != nil && start.Trigger != nil {
			return brake.Run
		}
	}
	switch c.GetSetPhase().GetTo() {
	case provisionrv1.Phase_PHASE_DRAINING, provisionrv1.Phase_PHASE_TERMINATING, provisionrv1.Phase_PHASE_FAILED:
		return brake.Delete
	}
	return brake.Observe
}
