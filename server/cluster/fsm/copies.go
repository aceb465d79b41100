package fsm

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// abortCopy returns a holder to service. Its replacement has never run the services, and a later final pass has another identity, so nothing of
// this one can lead to a hand-over. The halt names no slot, because that slot would get another turn at once.
func (a *applier) abortCopy(c *raftlogv1.AbortCopy) *errs.Error {
	m, err := a.machine(c.GetId())
	if err != nil {
		return err
	}
	s := m.Status
	drains := a.Slot(m.GetSpec().GetSlot()).GetHolder() == c.GetId() && s.GetPhase() == provisionrv1.Phase_PHASE_DRAINING
	if !drains || s.GetStandby() == nil && a.FeatureLevel() < state.LevelMounts {
		return errs.New(errs.Conflict, "machine %s has not stopped its services for a copy", c.GetId())
	}
	halted := fmt.Sprintf("%s stays at %s and starts its services again: %s", m.GetSpec().GetSlot(), state.PlaceOf(m), c.GetReason())
	// A change that came during the turn may have made the replacement outdated, and has yet to be tried.
	overtaken := a.Pool(m.GetSpec().GetPool()).GetRollout().GetSince().AsTime().After(s.GetSince().AsTime())
	if replacement := a.Machine(a.Slot(m.GetSpec().GetSlot()).GetHeir()); replacement != nil && !overtaken {
		overtaken = replace.Of(&a.Snapshot, replacement, time.Time{}).Differs != "" // A wave has brought an earlier one.
	}
	if !overtaken || a.FeatureLevel() < state.LevelMounts {
		if err := a.steerRollout(&raftlogv1.SteerRollout{Pool: m.GetSpec().GetPool(), Halted: &halted}); err != nil {
			return err
		}
	}
	a.returnToService(m, "the copy of its data was given up")
	return nil
}

// abandonData deletes a machine that recovers its slot's data, and its replacement, so that nothing is copied from it any more.
func (a *applier) abandonData(m *provisionrv1.Machine, why string) *errs.Error {
	if err := a.refuseIfHeld(m); err != nil {
		return err
	}
	slot, next := a.Slot(m.GetSpec().GetSlot()), "empty disks"
	if before := replace.MovedFrom(&a.Snapshot, m); before != nil {
		next = "the disks that it had at " + state.PlaceOf(before).String()
	}
	if slot.GetHeir() != "" {
		_ = a.deleteMachine(slot.GetHeir()) // It exists.
		a.assignSlot(slot, slot.GetHolder(), "")
	}
	a.forgetDataPlace(m)
	a.event("ReplacementAsked", fmt.Sprintf("%s will be replaced, and starts with %s: %s", m.GetSpec().GetSlot(), next, why), false, "", m)
	return a.deleteMachine(slot.GetHolder())
}

// claimDisks refuses a launch with a set of kept disks that would not hold the slot's data, and records a set that it begins.
func (a *applier) claimDisks(m *provisionrv1.Machine, set uint32) *errs.Error {
	id, slot := m.GetMetadata().GetName(), m.GetSpec().GetSlot()
	r := replace.By(&a.Snapshot, m)
	switch {
	case set == r.Set && r.Block != nil && r.Block.Obstacle == replace.InUse:
		return errs.New(errs.Conflict, "machine %s cannot have the disks of %s: machine %s has them, which is %s",
			id, slot, r.Block.User.GetMetadata().GetName(), state.PhaseName(r.Block.User.GetStatus().GetPhase()))
	case set != r.Set, r.Block.StopsLaunch():
		return errs.New(errs.Conflict, "the disks of machine %s would not hold the data of %s", id, slot)
	}
	if home := replace.Data(&a.Snapshot, slot); home != nil && r.Begun != nil && a.FeatureLevel() >= state.LevelMounts {
		home = state.ShallowCopy(home)
		home.Begun = r.Begun
		a.Put(home)
	}
	return nil
}

// recordDisks notes that a machine, which may be nil, has its slot's current data.
func (a *applier) recordDisks(m *provisionrv1.Machine) {
	was, home := a.DiskHome(m.GetSpec().GetSlot()), replace.DataWith(&a.Snapshot, m)
	if home == was || a.FeatureLevel() < state.LevelMoves {
		return
	}
	if a.FeatureLevel() >= state.LevelLosses {
		home.LastBackup = poolview.LastSafeBackup(&a.Snapshot, home.GetSlot())
	}
	if home.Released = home.Released || m.GetStatus().GetLost(); !proto.Equal(home, was) {
		a.Put(home)
	}
}

// releaseDisks lets a slot start empty elsewhere if its data is at a provider. The record stays while there is room, because the
// disks may still exist.
func (a *applier) releaseDisks(slot, provider string) {
	switch home := a.DiskHome(slot); {
	case home == nil, home.GetProvider() != provider:
	case home.GetSet() == 0 && a.FeatureLevel() < state.LevelMounts, a.DiskHomesFull():
		a.Delete(home)
	default:
		home = state.ShallowCopy(home)
		home.Released, home.Machine = true, nil
		a.Put(home)
	}
}

// dropReplacementsElsewhere deletes those at other providers if a pool's rollout.moveData changes: their disks were made for the
// earlier policy.
func (a *applier) dropReplacementsElsewhere(present, pool *provisionrv1.Pool) {
	if state.SkipsCopy(present) == state.SkipsCopy(pool) {
		return
	}
	for slot := range a.SlotsOf(pool.GetMetadata().GetName()) {
		replacement := a.Machine(slot.GetHeir())
		if state.DisksOf(replacement) != nil && replacement.GetSpec().GetProvider() != a.Machine(slot.GetHolder()).GetSpec().GetProvider() {
			_ = a.deleteMachine(slot.GetHeir()) // It exists.
			a.assignSlot(slot, slot.GetHolder(), "")
		}
	}
}
