package replace

import (
	"cmp"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Slot is what [Decide] is asked about.
type Slot struct {
	// Pool is at the generation that the slot is to have.
	Pool  *provisionrv1.Pool
	Index uint32
	// Old is the machine that would go, and New the one that was made to follow it. Either may be nil.
	Old, New *provisionrv1.Machine
	// Now may be zero, and then nothing is due.
	Now time.Time
}

// Decision is what becomes of a slot. Without a cause, it says what would happen if the machine died or a user replaced it.
type Decision struct {
	// Cause is the first reason to replace the machine in its turn, and Why has it in words.
	Cause Cause
	Why   string
	// Differs says how the machine differs from its pool, whatever the cause is. Misplaced means that it does by its place.
	Differs   string
	Misplaced bool
	// Recovers means that a misplaced machine is coming up where the slot's data is. It moves once it has been ready.
	Recovers bool
	// Announced is the provider's notice, if the next machine is to start before the provider takes this one.
	Announced string
	// BackToSpot means that the machine may give way to a spot machine, if there is one.
	BackToSpot bool
	// Until is when the answer changes by itself, or zero.
	Until time.Time

	// To is the machine that the slot gets. Via, if set, comes first: a machine where the data is, to copy it from.
	To, Via *provisionrv1.MachineSpec
	Order   Order
	// Moves means that the machine stays until one in another place takes over.
	Moves bool
	// Surge is how many extra machines the pool may have for this one's sake.
	Surge int
	// Exclusive means that the next machine needs this one's kept disks, their data, or its reserved address.
	Exclusive bool

	// Adopted means that no provider can delete the machine or its disks.
	Adopted bool
	// Disks are all that the slot has, and From is the provider of the kept ones.
	Disks []Disk
	From  string
	// Empty are the mount points of the next machine's kept disks that begin without data.
	Empty []string
	// Copies is [Copies] for the two machines.
	Copies bool
	// Set is the next machine's set of kept disks. Begun describes it, if it is not the present one.
	Set   uint32
	Begun *raftlogv1.BegunSet
	// Growths are the disks that are enlarged in place.
	Growths []Growth
	// Block is why the next machine cannot have the slot's data, or nil.
	Block *Block
}

// decision is a [Decision] in the making.
type decision struct {
	Slot
	Decision
	s *state.Snapshot
	// newest is the pool as last applied, whose policies hold at once. row is nil for a slot that is yet to be made.
	newest *provisionrv1.Pool
	name   string
	row    *provisionrv1.Slot
}

// Decide returns what becomes of a slot.
func Decide(s *state.Snapshot, slot Slot) Decision {
	pool := slot.Pool.GetMetadata().GetName()
	d := decision{Slot: slot, s: s, newest: cmp.Or(s.Pool(pool), slot.Pool), name: state.SlotNamed(pool, slot.Index)}
	d.row = s.Slot(d.name)
	d.To = d.New.GetSpec()
	if d.To == nil {
		d.To = d.nextSpec()
	}
	if d.Old != nil {
		d.decideCause()
	}
	d.decideDisks()
	if d.Old != nil {
		d.decideOrder()
	}
	return d.Decision
}

// Of decides on a machine, with the generation that it is to have and with its replacement if it has one.
func Of(s *state.Snapshot, m *provisionrv1.Machine, now time.Time) Decision {
	pool := s.Pool(m.GetSpec().GetPool())
	slot := Slot{Pool: s.PoolAt(pool, state.Wanted(pool, m)), Index: m.GetSpec().GetIndex(), Old: m, Now: now}
	if row := s.Slot(m.GetSpec().GetSlot()); row.GetHolder() == m.GetMetadata().GetName() {
		slot.New = s.Machine(row.GetHeir())
	}
	return Decide(s, slot)
}

// By decides on the slot of a machine, with that machine as the new one.
func By(s *state.Snapshot, m *provisionrv1.Machine) Decision {
	slot := Slot{Pool: s.PoolOf(m), Index: m.GetSpec().GetIndex(), New: m}
	if row := s.Slot(m.GetSpec().GetSlot()); row.GetHeir() == m.GetMetadata().GetName() {
		slot.Old = s.Machine(row.GetHolder())
	}
	return Decide(s, slot)
}

// isHolder reports whether the old machine has the slot's name.
func (d *decision) isHolder() bool {
	return d.Old != nil && d.row.GetHolder() == d.Old.GetMetadata().GetName()
}

// handsOver reports whether the old machine can stay until a new one takes over. One that has never come up is simply deleted.
func (d *decision) handsOver() bool {
	switch phase := d.Old.GetStatus().GetPhase(); {
	case d.Old == nil:
		return false
	case d.New != nil:
		return true
	case d.Old.GetMetadata().GetDeleted() != nil, phase == provisionrv1.Phase_PHASE_TERMINATING:
		return false
	case phase == provisionrv1.Phase_PHASE_READY, phase == provisionrv1.Phase_PHASE_DEGRADED:
		return true
	}
	return state.Served(d.Old) || d.Recovers
}
