package state

import (
	"iter"
	"maps"
	"sync/atomic"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A Carry "carries over" the proofs of many machines to a new generation that has only resized their pool. Each machine records the
// last generation (version of the pool's spec) that it was proven to match. If a pool of 10,000 machines grows by one, the generation
// changes but the machines normally still match it, and rewriting all their rows would be slow.
//
// A Carry is therefore an overlay on the stored rows: every read returns the machines with the values below, but [Snapshot.Diff] does
// not report them as changed. Snapshots are saved with the overlay applied.
type Carry struct {
	Generation uint64
	At         *timestamppb.Timestamp
	Version    *provisionrv1.Version
	Reason     string
}

// carriedPool contains a pool's latest carry, and the machines that carries apply to, indexed by slot number. It is immutable.
type carriedPool struct {
	latest   *Carry
	machines []*carriedMachine
}

// carriedMachine applies a carry to one stored row. It has no effect once that row has been replaced.
type carriedMachine struct {
	stored *provisionrv1.Machine
	carry  *Carry
	// cached is stored with carry applied, and is built by the first read. All reads must return the same pointer, because readers
	// compare rows by address.
	cached atomic.Pointer[provisionrv1.Machine]
}

// LastCarry returns the latest carry of a pool since the state was loaded, or nil. A reader that caches proven generations and updates
// them from [Snapshot.Diff] must read the pool's machines again when this pointer changes.
func (s *Snapshot) LastCarry(pool string) *Carry { return s.meta.carried[pool].latest }

// CarryProofs applies a carry to the chosen machines of a pool.
func (tx *Tx) CarryProofs(pool string, c *Carry, chosen func(*provisionrv1.Machine) bool) {
	machines := make([]*carriedMachine, 0, tx.tally(pool).machines+1)
	for stored := range scanStored[*provisionrv1.Machine](&tx.Snapshot, TableMachines, "pool", key(pool)) {
		next := tx.carriedMachine(stored)
		if chosen(tx.withCarry(stored)) {
			next = &carriedMachine{stored: stored, carry: c}
		}
		switch index := int(stored.GetSpec().GetIndex()); {
		// The machine is not chosen and has no earlier carry, so it needs no entry.
		case next == nil:
		case index >= len(machines):
			machines = append(machines, make([]*carriedMachine, index+1-len(machines))...)
			machines[index] = next
		default:
			tx.Put(next.row()) // The overlay has one entry per slot, so a slot's second machine is written normally.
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

// withCarry returns a stored machine with its carry, if any, applied.
func (s *Snapshot) withCarry(stored *provisionrv1.Machine) *provisionrv1.Machine {
	if c := s.carriedMachine(stored); c != nil {
		return c.row()
	}
	return stored
}

// withCarries applies [Snapshot.withCarry] to all machines of a pool, which must be in slot order. It first guesses that each machine
// is in the slot after the previous machine's, because reading the slot number from the row takes three CPU cache misses in a large
// pool.
func (s *Snapshot) withCarries(pool string, rows iter.Seq[*provisionrv1.Machine]) iter.Seq[*provisionrv1.Machine] {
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
			return yield(s.withCarry(stored))
		})
	}
}

// visible returns a stored row of any table as readers see it.
func (s *Snapshot) visible(stored any) any {
	if m, ok := stored.(*provisionrv1.Machine); ok {
		return s.withCarry(m)
	}
	return stored
}

func (c *carriedMachine) row() *provisionrv1.Machine {
	if c.cached.Load() == nil {
		m := EditableStatus(c.stored)
		m.Metadata.Version = c.carry.Version
		m.Status.ProvenGeneration, m.Status.ProvenAt, m.Status.Reason = c.carry.Generation, c.carry.At, c.carry.Reason
		c.cached.CompareAndSwap(nil, m)
	}
	return c.cached.Load()
}
