package restored

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// unconfirmedMoves returns a difference for each slot whose data may have been moved to other kept disks after the restored snapshot
// was taken. Only the new machine's receipt (a signed copy of its record, which its agent presents) shows that a move has finished.
// Without a receipt, the slot continues with the disks that the snapshot names, unless a provider lists newer ones.
func unconfirmedMoves(s *state.Snapshot) (all []*difference) {
	canMove := len(slices.Collect(s.Providers())) > 1
	for _, home := range slices.AppendSeq(disksWithoutRecord(s), s.DiskHomes()) {
		name := home.GetSlot()
		holder := s.Machine(s.Slot(name).GetHolder())
		// Compared means that the machine's agent has connected since the restore.
		confirmed := state.Served(holder) && s.Compared(holder) && !mayHaveHandedOver(s, holder)
		if home.GetReleased() || confirmed || stayedEmpty(s, home) {
			continue
		}
		var suspicion string
		switch {
		// Each move copies the data to a set of disks with a higher number. Begun is the set that a move has started to fill.
		case home.GetBegun().GetSet() > home.GetSet():
			suspicion = "a move of its data had begun before the snapshot, and no agent has shown how it ended"
		case canMove && holder.GetStatus().GetPhase() <= provisionrv1.Phase_PHASE_LAUNCHING:
			suspicion = "its machine is gone, and no agent has shown whether its data has moved to another provider"
		// A machine that drains is not expected to connect, so no other difference says that it may be gone.
		case canMove && findings.Leaves(holder):
			suspicion = "its machine was about to be deleted, and no agent has shown whether its data has moved to another provider"
		case isDueToMove(s, holder):
			suspicion = "it was due to move, and no agent has shown whether it did"
		case mayHaveHandedOver(s, holder):
			suspicion = "an unknown instance at another provider may have taken its place, and no agent has shown whether it did"
		default:
			continue
		}
		all = append(all, possibleReturn(name, home.GetProvider(), suspicion))
	}
	return all
}

// mayHaveHandedOver reports whether a slot's machine may have passed its data to a successor that has not been heard from. An old machine
// runs on for a while after a move, so its agent's presence proves nothing if its configuration has changed since the snapshot.
func mayHaveHandedOver(s *state.Snapshot, m *provisionrv1.Machine) bool {
	successor := s.Machine(s.Slot(m.GetSpec().GetSlot()).GetHeir())
	if len(m.GetStatus().GetComparison().GetDiffers()) == 0 || (successor != nil && s.Compared(successor)) {
		return false
	}
	// A deleted instance counts too, because its kept disks remain.
	mayBeSuccessor := func(u *provisionrv1.UnknownInstance) bool {
		return u.GetSlot() == "" && u.GetProvider() != m.GetSpec().GetProvider()
	}
	return isDueToMove(s, m) || slices.ContainsFunc(s.LastRestore().GetUnknown(), mayBeSuccessor)
}

// disksWithoutRecord returns the kept disks of the slots whose first machine is being deleted, is due to move or may have moved. The state
// has no record of its own for such disks until that machine is gone or a move begins.
func disksWithoutRecord(s *state.Snapshot) (all []*raftlogv1.DiskHome) {
	for m := range s.Machines() {
		slot := m.GetSpec().GetSlot()
		mayHaveMoved := findings.Leaves(m) || isDueToMove(s, m) || mayHaveHandedOver(s, m)
		if !mayHaveMoved || s.Slot(slot).GetHolder() != m.GetMetadata().GetName() || s.DiskHome(slot) != nil {
			continue
		}
		if data := replace.Data(s, slot); data != nil {
			all = append(all, data)
		}
	}
	return all
}

// isDueToMove reports whether a machine's pool wants it at another provider.
func isDueToMove(s *state.Snapshot, m *provisionrv1.Machine) bool {
	pool := s.Pool(m.GetSpec().GetPool())
	return pool != nil && state.Destination(pool, m) != m.GetSpec().GetProvider()
}

// unrecordedMoves is unconfirmedMoves for slots that had no kept disks yet in the snapshot. While the pool moves, such a slot starts at
// the old provider, and attaches whatever disks it has left there since.
func unrecordedMoves(s *state.Snapshot) (all []*difference) {
	for pool := range s.Pools() {
		settled := s.PoolAt(pool, state.Wanted(pool, nil))
		if len(state.KeptDisks(settled.GetSpec().GetHardware())) == 0 {
			continue
		}
		for number := range state.FinalNumbers(pool) {
			name, from := state.SlotNamed(pool.GetMetadata().GetName(), number), state.ProviderFor(settled, number)
			if s.DiskHome(name) == nil && awaitsLaunch(s, name) && !state.UsesProvider(pool, from) {
				all = append(all, possibleReturn(name, from, "the snapshot does not say where its data is, and no agent has shown that"))
			}
		}
	}
	return all
}

// possibleReturn returns the difference of a slot that continues with the kept disks at a provider, although it may have left them.
func possibleReturn(slot, provider, suspicion string) *difference {
	pool, _ := state.SplitSlot(slot)
	return &difference{
		Kind: "slot", Name: slot, Pool: pool, Loss: true,
		Message: suspicion + "; if its newest machine has stopped, start it at its provider before you resume; " +
			"if you know that it has not moved, ignore this",
		OnResume: fmt.Sprintf("if %s has moved, it waits until you choose its disks; but if its old machine still runs, or no provider lists "+
			"the newer disks, it returns to the old disks at provider %s, without what was written since the move", slot, provider),
	}
}

// unconfirmedNewDisks returns a difference for each slot without a machine that had given up its kept disks at one provider, and is to have
// kept disks at another. If it got those after the snapshot, the restored state does not know their set, and starts a new one.
func unconfirmedNewDisks(s *state.Snapshot) (all []*difference) {
	for home := range s.DiskHomes() {
		name, slot := home.GetSlot(), s.Slot(home.GetSlot())
		if !home.GetReleased() || slot == nil || s.Machine(slot.GetHolder()).GetStatus().GetPhase() > provisionrv1.Phase_PHASE_LAUNCHING {
			continue
		}
		if next := replace.Decide(s, replace.Slot{Pool: s.Pool(slot.GetPool()), Index: slot.GetIndex()}); next.Begun != nil {
			all = append(all, &difference{
				Kind: "slot", Name: name, Pool: slot.GetPool(), Loss: true,
				Message:  "its machine is gone, and no agent has shown whether it got new kept disks; `provisionr get disks` lists them",
				OnResume: fmt.Sprintf("if %s got kept disks after the snapshot, its next machine leaves the data behind and starts empty", name),
			})
		}
	}
	return all
}

// stayedEmpty reports whether a slot is outside its pool, and nothing suggests that its data has moved since the snapshot. Such a slot
// still matters otherwise, because it gets its disks back when the pool grows.
func stayedEmpty(s *state.Snapshot, home *raftlogv1.DiskHome) bool {
	if s.Slot(home.GetSlot()) != nil {
		return false
	}
	name, index := state.SplitSlot(home.GetSlot())
	for m := range s.MachinesAt(name, index) {
		// The machine was running in the snapshot.
		if m.GetStatus().GetSince().AsTime().UnixNano() >= s.RestoreID() {
			return false
		}
	}
	pool := s.Pool(name)
	return pool == nil || state.UsesProvider(pool, home.GetProvider())
}
