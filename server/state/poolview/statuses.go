package poolview

import (
	"cmp"
	"slices"
	"sync"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Statuses answers repeated questions for the status of pools. It reads again only the slots that were written in between, and the few
// that the status quotes. It reads all of a pool after its spec was changed or a row was deleted, and if the pool has a pool-wide
// check. It keeps about 120 bytes for each idle slot, and no snapshot. The zero value is ready, and safe for concurrent use.
type Statuses struct {
	mu sync.Mutex
	// mark and level are those of the snapshot that was asked about last.
	mark  state.Mark
	level uint32
	pools map[string]*ledger
}

// ledger holds what each slot adds to the status of a pool, by index.
type ledger struct {
	record  *provisionrv1.Pool
	carry   *state.Carry
	entries []entry
	// runsChanged is set if a run or a workflow was written since the last status.
	runsChanged bool
}

// entry is what one slot and its machines add to a status.
type entry struct {
	// row is nil if the index has no slot.
	row     *provisionrv1.Slot
	records []*slotRecord
	counts
	available, upToDate int
	says                topics
	// stale is set if a row of the slot was written since. readsRuns is set if a run can hold the machine, or keep it draining.
	stale, readsRuns bool
	// rested is set if the slot has been resting with nothing to say, and none of its rows was written since.
	rested bool
}

// topics says which texts of a census a slot has something for, and whether it comes first in [Pool.WorstFirst]. A census takes at
// most maxFailures texts of a kind, so of the slots with the same topics no more than the first maxFailures matter.
type topics struct{ blocked, unconfirmed, delay, down, hold, failure, warning, worst bool }

// Of returns the same as Of(s, p).Status(), with the [Pool.Conditions].
func (st *Statuses) Of(s *state.Snapshot, p *provisionrv1.Pool, now time.Time) *provisionrv1.PoolStatus {
	v, c := st.view(s, p)
	survey := v.survey(c, Goal{})
	status := v.status(survey)
	status.Conditions, _ = survey.conditions(now)
	return status
}

// view returns a pool's census, and a view with all sums and at least the slots that a status may quote.
func (st *Statuses) view(s *state.Snapshot, p *provisionrv1.Pool) (*Pool, census) {
	if len(poolWideChecks(s, p)) > 0 {
		v := Of(s, p) // Their results are proofs, whose writes cannot be followed.
		return v, v.fullCensus()
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	st.follow(s)
	name := p.GetMetadata().GetName()
	l := st.pools[name]
	if l == nil {
		l = newLedger(s, name)
		st.pools[name] = l
	}
	if l.record != p || l.carry != s.LastCarry(name) {
		l.takeRecord(s, p)
	}
	return l.view(s)
}

// follow marks what differs between the previous snapshot and s, which may be the older one.
func (st *Statuses) follow(s *state.Snapshot) {
	writes, known := s.Diff(st.mark)
	if !known || st.level != s.FeatureLevel() {
		st.pools = map[string]*ledger{}
	}
	st.mark, st.level = s.Mark(), s.FeatureLevel()
	for _, w := range writes {
		switch w.Table {
		case state.TablePools:
			if w.Row(s) == nil {
				delete(st.pools, w.Name())
			}
		case state.TableRuns, state.TableWorkflows:
			for _, l := range st.pools {
				l.runsChanged = true
			}
		case state.TableMachines, state.TableSlots:
			switch row := w.Row(s).(type) {
			case *provisionrv1.Machine:
				st.pools[row.GetSpec().GetPool()].mark(row.GetSpec().GetIndex(), nil)
			case *provisionrv1.Slot:
				st.pools[row.GetPool()].mark(row.GetIndex(), row)
			default:
				delete(st.pools, w.Pool) // Nothing says any more at which index the row was.
			}
		}
	}
}

// newLedger returns a ledger that has yet to take its pool's record.
func newLedger(s *state.Snapshot, pool string) *ledger {
	l := &ledger{}
	for m := range s.MachinesOf(pool) {
		l.mark(m.GetSpec().GetIndex(), nil)
	}
	for row := range s.SlotsOf(pool) {
		l.mark(row.GetIndex(), row)
	}
	return l
}

// takeRecord moves the ledger to another record or carry of its pool, in one pass over the machines.
func (l *ledger) takeRecord(s *state.Snapshot, p *provisionrv1.Pool) {
	name, onlyResized := p.GetMetadata().GetName(), state.OnlyResized(l.record, p)
	l.record, l.carry = p, s.LastCarry(name)
	rest := slices.AppendSeq(make([]*provisionrv1.Machine, 0, len(l.entries)), s.MachinesOf(name))
	for index := range uint32(len(l.entries)) {
		e, n := &l.entries[index], 0
		for n < len(rest) && rest[n].GetSpec().GetIndex() == index {
			n++
		}
		if e.rested = e.rested && onlyResized; !e.rested || !e.restAgain(p, rest[:n]) {
			l.read(s, e, slices.Clone(rest[:n]))
		}
		rest = rest[n:]
	}
}

// restAgain counts a slot that has rested as resting, if it stays and has proven the pool's generation. It reports whether it did.
func (e *entry) restAgain(p *provisionrv1.Pool, machines []*provisionrv1.Machine) bool {
	for _, m := range machines {
		status, index := m.GetStatus(), m.GetSpec().GetIndex()
		proven := status.GetPhase() == ready && status.GetProvenGeneration() == p.GetMetadata().GetGeneration()
		if proven && state.IsMember(p, index) && state.Stays(p, index) {
			since := max(status.GetProvenAt().GetSeconds(), status.GetSince().GetSeconds())
			*e = entry{row: e.row, counts: counts{machines: 1, resting: 1, restingSince: since}, available: 1, upToDate: 1, rested: true}
			return true
		}
	}
	return false
}

// mark makes an entry stale, and gives it another row unless that is nil. l may be nil.
func (l *ledger) mark(index uint32, row *provisionrv1.Slot) {
	if l == nil {
		return
	}
	for len(l.entries) <= int(index) {
		l.entries = append(l.entries, entry{})
	}
	l.entries[index] = entry{row: cmp.Or(row, l.entries[index].row), stale: true}
}

// view takes its texts from the slots that may be quoted, and its numbers from the entries.
func (l *ledger) view(s *state.Snapshot) (*Pool, census) {
	var (
		sum      counts
		machines []*provisionrv1.Machine
		records  []*slotRecord
	)
	v, quoted := &Pool{snapshot: s, record: l.record}, map[topics]int{}
	for i := range l.entries {
		e := &l.entries[i]
		if e.stale || e.readsRuns && l.runsChanged {
			l.read(s, e, slices.Collect(s.MachinesAt(l.record.GetMetadata().GetName(), uint32(i))))
		}
		sum.add(&e.counts)
		if e.records != nil {
			records = append(records, e.records...)
		}
		v.Available, v.UpToDate = v.Available+e.available, v.UpToDate+e.upToDate
		if e.says == (topics{}) || quoted[e.says] == maxFailures {
			continue
		}
		quoted[e.says]++
		machines = slices.AppendSeq(machines, s.MachinesAt(l.record.GetMetadata().GetName(), uint32(i)))
		if e.row != nil {
			v.slots = append(v.slots, SlotOf(s, l.record, e.row))
		}
	}
	l.runsChanged = false
	c := v.census(slices.Values(machines))
	c.counts, c.records = sum, records
	return v, c
}

// read takes the census of one slot.
func (l *ledger) read(s *state.Snapshot, e *entry, machines []*provisionrv1.Machine) {
	var c census
	var holder *provisionrv1.Machine
	*e = entry{row: e.row, rested: e.rested}
	for _, m := range machines {
		if m.GetMetadata().GetName() == e.row.GetHolder() {
			holder = m
		}
		c.countMachine(s, e.row, m)
		e.readsRuns = e.readsRuns || m.GetStatus().GetTurn() != nil || m.GetStatus().GetPhase() == draining
	}
	e.says.blocked, e.says.unconfirmed, c.delay = c.delay != "", c.unconfirmed != "", ""
	var slot Slot
	if e.row != nil {
		var sums Pool
		slot = slotWith(s, l.record, e.row, holder)
		c.countSlot(l.record, slot)
		sums.count(slot, 1)
		e.available, e.upToDate, e.says.worst = sums.Available, sums.UpToDate, slot.worst()
	}
	c.addRecord(l.record, slot, machines)
	e.counts, e.records = c.counts, c.records
	e.says.delay, e.says.down, e.says.hold = c.delay != "", c.down != "", len(c.holds) > 0
	e.says.failure, e.says.warning = len(c.failures) > 0, len(c.warnings) > 0
	e.rested = e.rested || e.resting == 1 && e.says == topics{}
}
