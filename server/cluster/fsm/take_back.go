package fsm

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
	"github.com/provisionr/provisionr/server/state/restored"
)

// takeBack readopts a running machine that the cluster forgot when it was restored from an older snapshot. It puts the machine back
// into its slot, or records why that is not possible. The receipt is a signed copy of the machine's record, which its agent kept; the
// proposer has verified the signature.
func (a *applier) takeBack(r *raftlogv1.Receipt) *errs.Error {
	id, machineSpec := r.GetMachine().GetMetadata().GetName(), r.GetMachine().GetSpec()
	if id == "" || r.GetMachine().GetStatus() == nil || !restored.ShouldReadopt(&a.Snapshot, r) {
		return errs.New(errs.Conflict, "machine %q is not one that a restore has lost", clip(id, maxName))
	}
	if obstacle := restored.Obstacle(&a.Snapshot, r); obstacle != "" {
		a.keepAsUnknown(r.GetMachine(), obstacle)
		return nil
	}
	if err := cmp.Or(a.Full(), a.ensureSlot(a.Pool(machineSpec.GetPool()), machineSpec.GetIndex())); err != nil {
		return err
	}
	if a.Slot(machineSpec.GetSlot()) == nil {
		return rules.NotFound("slot", machineSpec.GetSlot())
	}
	// Holder means that the machine was the slot's current machine. Otherwise it was the heir, the pending replacement.
	if r.GetHolder() {
		a.returnSlot(r)
	} else if slot := a.Slot(machineSpec.GetSlot()); slot.GetHolder() != id {
		a.assignSlot(slot, slot.GetHolder(), id)
	}
	m := a.returningMachine(r)
	if err := a.reclaimAddresses(m); err != nil {
		return err
	}
	a.Put(m)
	a.replaceUnknown(func(u *provisionrv1.UnknownInstance) bool { return u.GetId() == id })
	a.record(event.MachineTakenBack.New(m,
		fmt.Sprintf("%s is machine %s, which is newer than the restored snapshot", machineSpec.GetSlot(), id)))
	return nil
}

// keepAsUnknown lists a machine as an unknown instance, which is in no pool but is not deleted automatically.
func (a *applier) keepAsUnknown(m *provisionrv1.Machine, obstacle string) {
	a.putUnknown(&provisionrv1.UnknownInstance{
		Id: m.GetMetadata().GetName(), Provider: m.GetSpec().GetProvider(), Slot: m.GetSpec().GetSlot(),
		Address: m.GetStatus().GetAddress(), Obstacle: obstacle,
	})
}

// ensureSlot makes the slot with the given number part of a pool. If the pool is too small, it grows by this slot alone, because lower
// numbers may have been removed on purpose. For example, a pool with web-1 and web-2 that gets web-5 back has the size 3. Rollout.Away
// then lists the skipped numbers 3 and 4, and Rollout.Top is 5.
func (a *applier) ensureSlot(pool *provisionrv1.Pool, number uint32) *errs.Error {
	if state.IsMember(pool, number) {
		return nil
	}
	if number == 0 || number > MaxPoolSize {
		return errs.New(errs.Invalid, "no pool has a slot %d", number)
	}
	// IsMember is about the pool's current size, and Stays about its final size. They differ during a stepwise resize.
	grows := !state.Stays(pool, number)
	if grows {
		if err := a.resize(pool, pool.GetSpec().GetSize()+1, 0); err != nil {
			return err
		}
	}
	next, err := a.editRollout(pool.GetMetadata().GetName(), 0)
	if err != nil {
		return err
	}
	r := next.Rollout
	if grows {
		r.Members, r.Away, r.Top = next.GetSpec().GetSize(), nil, 0
		top := slices.Max(slices.AppendSeq([]uint32{number}, state.FinalNumbers(pool)))
		for n := uint32(1); n < top; n++ {
			if n != number && !state.Stays(pool, n) {
				r.Away, r.Top = append(r.Away, n), top
			}
		}
	}
	for !state.IsMember(next, number) {
		r.Members++ // A stepwise resize had got this far.
	}
	a.Put(next)
	return a.syncSlots(next)
}

// returnSlot gives a slot's name and kept disks to the machine of a receipt. Earlier machines that still exist become unknown instances.
func (a *applier) returnSlot(r *raftlogv1.Receipt) {
	id, machineSpec := r.GetMachine().GetMetadata().GetName(), r.GetMachine().GetSpec()
	slot := proto.CloneOf(a.Slot(machineSpec.GetSlot()))
	if slot.GetHolder() != id {
		a.assignSlot(slot, slot.GetHolder(), "") // No replacement may take over when the holder is retired.
		why := fmt.Sprintf("the newer machine %s is %s now", id, machineSpec.GetSlot())
		for _, earlier := range []string{slot.GetHeir(), slot.GetHolder()} {
			if earlier == "" || earlier == id {
				continue
			}
			a.retire(earlier, why)
			if m := a.Machine(earlier); a.Unaccounted(earlier) && restored.CanList(&a.Snapshot, m.GetSpec().GetProvider()) {
				a.keepAsUnknown(m, why)
			}
		}
		slot = proto.CloneOf(a.Slot(machineSpec.GetSlot()))
	}
	slot.Fallback = ""
	// Served means that the machine has been ready. Until then, DisksWith says which machine last had the slot's kept disks.
	if state.Served(r.GetMachine()) {
		slot.Served, slot.DisksWith, slot.Data = true, nil, nil
	} else if slot.DisksWith != nil && r.GetDisks().GetMachine() != nil {
		slot.DisksWith = r.GetDisks().GetMachine()
	}
	a.assignSlot(slot, id, slot.GetHeir())
	if home := proto.CloneOf(r.GetDisks()); home != nil {
		home.PoolUid = a.Pool(machineSpec.GetPool()).GetMetadata().GetUid()
		a.Put(home)
	}
}

// returningMachine builds the record for the machine of a receipt. The receipt's generation numbers are meaningless in the restored
// state, so the machine is recorded as created for the newest generation. That way, no approval in the snapshot permits replacing it.
func (a *applier) returningMachine(r *raftlogv1.Receipt) *provisionrv1.Machine {
	m := proto.CloneOf(r.GetMachine())
	pool, meta, status := a.Pool(m.GetSpec().GetPool()), m.Metadata, m.Status
	meta.Uid = meta.GetName()
	meta.Generation, meta.Version = 1, a.version
	meta.Labels = pool.GetMetadata().GetLabels()
	m.Spec.PoolGeneration = pool.GetMetadata().GetGeneration()
	status.Phase, status.Reason, status.Since = provisionrv1.Phase_PHASE_CONVERGING, "taken back after a restore", a.now
	status.SessionSeen, status.Comparison = true, &provisionrv1.Comparison{}
	if state.Served(m) {
		status.Phase, status.ProvenGeneration, status.ProvenAt = provisionrv1.Phase_PHASE_READY, state.Wanted(pool, nil), a.now
		fits := func(p *provisionrv1.Pool) bool {
			return replace.Decide(&a.Snapshot, replace.Slot{Pool: p, Index: m.Spec.GetIndex(), Old: m}).Differs == ""
		}
		// The restored rollout had reached this slot. Otherwise the machine would be due for replacement by one of the earlier kind.
		if fits(pool) && !fits(a.PoolAt(pool, state.Wanted(pool, nil))) {
			status.Release = pool.GetMetadata().GetGeneration()
		}
	}
	if r.GetHolder() {
		status.Standby = nil // It may have stopped its services for a move that the restore has lost.
	}
	return m
}

// reclaimAddresses claims the addresses in a machine's record. If its VPN address is taken, it gets another with its next report.
func (a *applier) reclaimAddresses(m *provisionrv1.Machine) *errs.Error {
	id, status := m.GetMetadata().GetName(), m.Status
	a.releaseAddresses(id)
	for _, address := range []string{status.GetAddress(), status.GetAddress6()} {
		if addr, err := netip.ParseAddr(address); err == nil {
			if _, err := a.exchangeAddress(m, "", addr); err != nil {
				return err
			}
		}
	}
	addr, err := netip.ParseAddr(status.GetVpnAddress())
	if err == nil && a.Machine(id).GetStatus().GetVpnAddress() != addr.String() && slices.Contains(a.VpnAddresses(status.GetVpn()), addr) {
		status.Vpn, status.VpnAddress = "", ""
	}
	return nil
}
