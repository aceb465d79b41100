package fsm

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
)

// recallDraining returns the draining machines of a changed pool to service if the reason for their deletion is gone, as when a person
// takes a shrink back. A machine that has or had steps before leaving is left alone, because those may have retired it already.
func (a *applier) recallDraining(present, pool *provisionrv1.Pool) {
	name := pool.GetMetadata().GetName()
	if retiresMachines(present) || retiresMachines(pool) || len(a.BeforeLeaving(name)) > 0 || a.FeatureLevel() < state.LevelLosses {
		return
	}
	if a.InDoubt(name) == 0 {
		return // No machine drains.
	}
	for m := range a.MachinesOf(name) {
		if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DRAINING && a.isWantedAgain(pool, m) {
			m, _ = a.machine(m.GetMetadata().GetName()) // It exists.
			a.returnToService(m, "its deletion was called off")
		}
	}
}

func retiresMachines(pool *provisionrv1.Pool) bool {
	return len(pool.GetSpec().GetRollout().GetBeforeLeaving()) > 0 || pool.GetSpec().GetJobs() != nil
}

func (a *applier) isWantedAgain(pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	slot, status := a.Slot(m.GetSpec().GetSlot()), m.GetStatus()
	handsOver := slot.GetHolder() != m.GetMetadata().GetName() || slot.GetHeir() != "" || status.GetStandby() != nil
	mayBeRetired := retiresMachines(a.PoolAt(pool, status.GetProvenGeneration()))
	if handsOver || mayBeRetired || status.GetDeletedBy() == provisionrv1.Permission_PERMISSION_WORKFLOW {
		return false
	}
	l := loss.Recorded(&a.Snapshot, m, a.now.AsTime())
	spared := len(l.Kinds()) == 0 || l.Surplus && state.Protected(pool)
	return spared && l.Permission(&a.Snapshot, a.now.AsTime()) == loss.None
}

// returnToService stores a machine that was draining as one that has to be proven again.
func (a *applier) returnToService(m *provisionrv1.Machine, why string) {
	s := m.Status
	s.Phase, s.Reason, s.Since, s.Deadline = provisionrv1.Phase_PHASE_CONVERGING, why, a.now, nil
	s.Standby, s.DeletedBy, s.LastBackup = nil, loss.None, nil
	a.Put(m)
	a.phaseEvent(m)
}
