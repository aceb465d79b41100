package poolview

import (
	"cmp"
	"iter"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Pool is the computed state of a pool: the state of each slot, and totals over them, including the disruption budget.
type Pool struct {
	Budget Budget
	// Available counts the slots within the pool's size that are ready. OnGeneration and UpToDate count those for which the [Slot]
	// field of that name is true.
	Available, OnGeneration, UpToDate int

	snapshot *state.Snapshot
	record   *provisionrv1.Pool
	// slots is sorted by index.
	slots []Slot
}

// Of returns the view of a pool.
func Of(s *state.Snapshot, p *provisionrv1.Pool) *Pool {
	v := &Pool{snapshot: s, record: p, Budget: Budget{Max: state.MaxUnavailable(p)}}
	rows := slices.Collect(s.SlotsOf(p.GetMetadata().GetName()))
	v.slots = make([]Slot, len(rows))
	for i, row := range rows {
		v.slots[i] = SlotOf(s, p, row)
		v.count(v.slots[i], 1)
	}
	return v
}

// BudgetSurelyAllows reports whether a pool's disruption budget certainly allows one more interruption or repair. It is a fast path that does not
// read the slots. If it returns false, the caller must compute the full view with [Of] to find out.
func BudgetSurelyAllows(s *state.Snapshot, p *provisionrv1.Pool) bool {
	return !spec.Balanced(p.GetSpec()) && s.InDoubt(p.GetMetadata().GetName()) < state.MaxUnavailable(p)
}

func (v *Pool) find(index uint32) (int, bool) {
	return slices.BinarySearchFunc(v.slots, index, func(s Slot, index uint32) int { return cmp.Compare(s.Index, index) })
}

// Slot returns the slot with an index, or the zero Slot.
func (v *Pool) Slot(index uint32) Slot {
	if i, ok := v.find(index); ok {
		return v.slots[i]
	}
	return Slot{}
}

// Slots yields all slots by index, including those that were scaled away and still have a machine.
func (v *Pool) Slots() iter.Seq[Slot] { return slices.Values(v.slots) }

// WorstFirst returns all slots: those that are down and serve nobody, then the others, each by index.
func (v *Pool) WorstFirst() []Slot {
	rank := func(s Slot) int { return countIf(!s.downAndNotServing(), 1) }
	return slices.SortedStableFunc(v.Slots(), func(a, b Slot) int { return cmp.Compare(rank(a), rank(b)) })
}

// Set adds or replaces a slot, and updates the sums.
func (v *Pool) Set(s Slot) {
	i, ok := v.find(s.Index)
	if ok {
		v.count(v.slots[i], -1)
		v.slots[i] = s
	} else {
		v.slots = slices.Insert(v.slots, i, s)
	}
	v.count(s, 1)
}

// Remove drops the slot with an index, if there is one, and updates the sums.
func (v *Pool) Remove(index uint32) {
	if i, ok := v.find(index); ok {
		v.count(v.slots[i], -1)
		v.slots = slices.Delete(v.slots, i, i+1)
	}
}

// SetRecord updates the view to a newer version of the pool. The caller must call Set for the slots that have changed.
func (v *Pool) SetRecord(p *provisionrv1.Pool) { v.record, v.Budget.Max = p, state.MaxUnavailable(p) }

// Advance updates the view to a newer snapshot in which the pool's record is unchanged. The caller must call Set for the slots that
// have changed.
func (v *Pool) Advance(s *state.Snapshot) { v.snapshot = s }

func (v *Pool) count(s Slot, n int) {
	v.Budget.count(s, n)
	v.Available += countIf(s.Member && s.Ready, n)
	v.OnGeneration += countIf(s.Member && s.OnGeneration, n)
	v.UpToDate += countIf(s.Member && s.UpToDate, n)
}

// RefuseInterruption returns why the budget does not allow interrupting a machine, or nil. A machine that is broken, or already has its
// turn, may always be interrupted.
func (v *Pool) RefuseInterruption(m *provisionrv1.Machine) *errs.Error {
	if !Works(m) || m.GetStatus().GetTurn() != nil {
		return nil
	}
	// Evaluate the budget without the machine's own slot.
	others := v.Budget
	if own := v.Slot(m.GetSpec().GetIndex()); own.Holder.GetMetadata().GetName() == m.GetMetadata().GetName() {
		others.Remove(own)
		others = others.For(own)
	}
	if others.MayInterrupt() {
		return nil
	}
	return errs.New(errs.Conflict, "machine %s is not interrupted: %d others of its pool do not serve, and its safety.maxUnavailable is %d",
		m.GetSpec().GetSlot(), others.Out, others.Max).WithHint("wait until they are ready, or allow more in the pool")
}
