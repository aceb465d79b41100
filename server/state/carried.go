package state

import (
	"iter"
	"maps"
	"sync/atomic"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A Carry extends the proofs of many machines to a generation that has only resized their pool. Their rows are not written, so
// [Snapshot.Diff] does not name them, but every read returns them with these values. Saved snapshots hold the rows as they are read.
type Carry struct {
	Generation uint64
	At         *timestamppb.Timestamp
	Version    *provisionrv1.Version
	Reason     string
}

// carriedPool holds a pool's latest carry, and at most one machine for each slot, by index. It is immutable.
type carriedPool struct {
	latest   *Carry
	machines []*carriedMachine
}

// carriedMachine applies a carry to one stored row. It has no effect once that row has been replaced.
type carriedMachine struct {
	stored *provisionrv1.Machine
	carry  *Carry
	// derived is made by the first read. All reads return the same pointer, because readers compare rows by their addresses.
	derived atomic.Pointer[provisionrv1.Machine]
}

// LastCarry returns the latest carry of a pool since the state was loaded, or nil. A reader that follows [Snapshot.Diff] and keeps
// proven generations must read the pool's machines again when this pointer changes.
func (s *Snapshot) LastCarry(pool string) *Carry { return s.meta.carried[pool].latest }

// CarryProofs applies a carry to the chosen machines of a pool.
func (tx *Tx) CarryProofs(pool string, c *Carry, chosen func(*provisionrv1.Machine) bool) {
	machines := make([]*carriedMachine, 0, tx.tally(pool).machines+1)
	for stored := range scanStored[*provisionrv1.Machine](&tx.Snapshot, TableMachines, "pool", key(pool)) {
		next := tx.carriedMachine(stored)
		if chosen(tx.derive(stored)) {
			next = &carriedMachine{stored: stored, carry: c}
		}
		switch index := int(stored.GetSpec().GetIndex()); {
		case next == nil:
		case index >= len(machines):
			machines = append(machines, make([]*carriedMachine, index+1-len(machines))...)
			machines[index] = next
		default:
			tx.Put(next.row()) // The slot has a second machine.
		}
	}
	all := map[string]carriedPool{}
	maps.Copy(all, tx.meta.carried)
	maps.DeleteFunc(all, func(name string, _ carriedPool) bool { return !tx.HasMachines(name) })
	all[pool] = carriedPool{c, machines}
	tx.meta.carried = all
	tx.touched |= TableMachines
}

// carriedMachine returns the entry that applies to a stored row, or nil.
func (s *Snapshot) carriedMachine(stored *provisionrv1.Machine) *carriedMachine {
	if len(s.meta.carried) == 0 {
		return nil
	}
	machines, index := s.meta.carried[stored.GetSpec().GetPool()].machines, int(stored.GetSpec().GetIndex())
	if index < len(machines) && machines[index] != nil && machines[index].stored == stored {
		return machines[index]
	}
	return nil
}

// derive returns a stored machine as readers see it.
func (s *Snapshot) derive(stored *provisionrv1.Machine) *provisionrv1.Machine {
	if c := s.carriedMachine(stored); c != nil {
		return c.row()
	}
	return stored
}

// derivePool is [Snapshot.derive] for all rows of a pool, by index. It expects each row at the index after that of the one before, which
// saves reading the stored row: in a large pool, that misses the processor's cache three times.
func (s *Snapshot) derivePool(pool string, rows iter.Seq[*provisionrv1.Machine]) iter.Seq[*provisionrv1.Machine] {
	carried := s.meta.carried[pool].machines
	if len(carried) == 0 {
		return rows
	}
	return func(yield func(*provisionrv1.Machine) bool) {
		index := 0
		rows(func(stored *provisionrv1.Machine) bool {
			if index++; index < len(carried) && carried[index] != nil && carried[index].stored == stored {
				return yield(carried[index].row())
			}
			index = int(stored.GetSpec().GetIndex())
			return yield(s.derive(stored))
		})
	}
}

// visible returns a stored row of any table as readers see it.
func (s *Snapshot) visible(stored any) any {
	if m, ok := stored.(*provisionrv1.Machine); ok {
		return s.derive(m)
	}
	return stored
}

func (c *carriedMachine) row() *provisionrv1.Machine {
	if c.derived.Load() == nil {
		m := EditableStatus(c.stored)
		m.Metadata.Version = c.carry.Version
		m.Status.ProvenGeneration, m.Status.ProvenAt, m.Status.Reason = c.carry.Generation, c.carry.At, c.carry.Reason
		c.derived.CompareAndSwap(nil, m)
	}
	return c.derived.Load()
}
