package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
	"github.com/provisionr/provisionr/server/state/replay"
)

// announceMove records an event if a pool's new spec moves its machines to another provider or network.
func (a *applier) announceMove(present, pool *provisionrv1.Pool) {
	name, to := pool.GetMetadata().GetName(), a.NamedPlaces(pool)
	left := slices.DeleteFunc(a.NamedPlaces(present), func(at state.Place) bool { return slices.Contains(to, at) })
	if len(left) > 0 && a.HasMachines(name) {
		a.record(event.PoolMoving.New(name, fmt.Sprintf("pool %s moves from %s to %s", name, poolview.Places(left), poolview.Places(to))))
	}
}

// checkHandOver returns an error if replacement may not yet take over a slot (a stable identity such as db-1) from holder, the slot's
// current machine. Any data that must move needs a verified copy. If inTurn is set, the pool's limit of unavailable machines must also
// allow the interruption.
func (a *applier) checkHandOver(holder, replacement *provisionrv1.Machine, inTurn bool) *errs.Error {
	slot, pool := holder.GetSpec().GetSlot(), a.Pool(holder.GetSpec().GetPool())
	if err := a.checkDataPassed(holder, replacement); err != nil {
		return err
	}
	// Ambiguous means that the pool's spec does not say where the data should go.
	if block := replace.By(&a.Snapshot, replacement).Block; block.Ambiguous() && !a.Replays(replay.DiskContentsUnknown) {
		return errs.New(errs.Conflict, "machine %s cannot take over: %s", replacement.GetMetadata().GetName(), block.Why)
	}
	// Replacing a machine that does not work interrupts nothing. BudgetSurelyAllows is a fast path for the check below.
	if !inTurn || !poolview.Works(holder) || poolview.BudgetSurelyAllows(&a.Snapshot, pool) {
		return nil
	}
	view := a.view(pool)
	if budget := view.Budget.For(view.Slot(holder.GetSpec().GetIndex())); !budget.MayHandOver() {
		return errs.New(errs.Conflict, "%s is not handed over: %d machines of its pool do not serve", slot, budget.Out)
	}
	return nil
}

// rememberDataLocation is called before a slot loses its machine, and returns the updated slot. It records where the slot's kept disks
// (the disks that outlive a machine) are, so that the next machine can attach them. If the slot's heir (its pending replacement) was to
// receive a copy of the disks, the heir is deleted, because its copy is incomplete.
func (a *applier) rememberDataLocation(slot *provisionrv1.Slot, holder *provisionrv1.Machine) *provisionrv1.Slot {
	if a.Replays(replay.PoolsCannotMove) || len(state.KeptDisks(holder.GetSpec().GetHardware())) == 0 {
		return slot
	}
	slot = proto.CloneOf(slot)
	// Served means that the machine has been ready at some time, so its disks may contain data.
	if state.Served(holder) {
		a.recordDisks(holder)
	}
	if state.Served(holder) && !holder.GetStatus().GetLost() {
		slot.DisksWith = holder.GetSpec()
	}
	if replacement := a.Machine(slot.GetHeir()); replace.Copies(&a.Snapshot, holder.GetSpec(), replacement.GetSpec()) {
		_ = a.deleteMachine(slot.GetHeir()) // It exists.
		slot.Heir = ""
	}
	return slot
}

// forgetDataLocation gives up the data of a machine's slot, if the data is at that machine's provider. The slot's next machine gets the
// disks that the slot had before its last move, if [replace.MovedFrom] finds any, and otherwise starts with empty disks.
func (a *applier) forgetDataLocation(m *provisionrv1.Machine) {
	before := replace.MovedFrom(&a.Snapshot, m)
	a.releaseDisks(m.GetSpec().GetSlot(), m.GetSpec().GetProvider())
	a.recordDisks(before)
	if slot := a.Slot(m.GetSpec().GetSlot()); slot.GetDisksWith() != nil && slot.GetDisksWith().GetProvider() == m.GetSpec().GetProvider() {
		slot = proto.CloneOf(slot)
		slot.DisksWith, slot.Metadata.Version = before.GetSpec(), a.version
		a.Put(slot)
	}
}

// releaseToReplacement passes a generation that a machine has received on to its pending replacement at another provider or network,
// because the generation may fix a problem of that replacement.
func (a *applier) releaseToReplacement(holder *provisionrv1.Machine) {
	replacement, err := a.editMachine(a.Slot(holder.GetSpec().GetSlot()).GetHeir())
	if err == nil && !a.Replays(replay.PoolsCannotMove) && state.PlaceOf(replacement) != state.PlaceOf(holder) {
		replacement.Status.Release = holder.GetStatus().GetRelease()
		a.Put(replacement)
	}
}

// refuseIfNeeded refuses to delete a provider or network that a pool depends on: see [state.Snapshot.Needs]. matches selects the places
// (pairs of provider and network) that would be lost.
func (a *applier) refuseIfNeeded(kind, name string, matches func(state.Place) bool) *errs.Error {
	if pool := a.findPool(func(p *provisionrv1.Pool) bool { return slices.ContainsFunc(a.NamedPlaces(p), matches) }); pool != "" {
		return inUse(kind, name, "pool "+pool)
	}
	if pool := a.findPool(func(p *provisionrv1.Pool) bool { return slices.ContainsFunc(a.Needs(p), matches) }); pool != "" {
		return inUse(kind, name, "pool "+pool).WithHint("its machines or an undo need it until the move is done: `provisionr rollout status %s`", pool)
	}
	return nil
}
