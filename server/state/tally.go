package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// tally counts rows of a pool, so that questions about it take the same time at any size. It is derived from every write and never stored.
type tally struct {
	pool string
	// doubts is what [Snapshot.InDoubt] returns. machines counts those that are not gone.
	doubts, machines int
}

// InDoubt counts a pool's free slots, and its machines that are neither gone nor ready and undisturbed. Each slot that is out of
// service has one of these, so no more than so many are.
func (s *Snapshot) InDoubt(pool string) int { return s.tally(pool).doubts }

// HasMachines reports whether a pool has a machine that is not gone.
func (s *Snapshot) HasMachines(pool string) bool { return s.tally(pool).machines > 0 }

func (s *Snapshot) tally(pool string) tally { return get[tally](s, tableTallies, key(pool)) }

// shareOf returns what a row adds to the tally of its pool, or the zero value.
func shareOf(row any) (share tally) {
	switch row := row.(type) {
	case *provisionrv1.Slot:
		if row.GetHolder() == "" {
			share = tally{pool: row.GetPool(), doubts: 1}
		}
	case *provisionrv1.Machine:
		status := row.GetStatus()
		if status.GetPhase() != provisionrv1.Phase_PHASE_GONE {
			share.machines = 1
		}
		disturbed := status.GetTurn() != nil || status.GetReboot() != nil || status.GetHold() != nil
		if disturbed || share.machines == 1 && status.GetPhase() != provisionrv1.Phase_PHASE_READY {
			share.doubts = 1
		}
		share.pool = row.GetSpec().GetPool()
	}
	return share
}

// recount keeps the tallies true when a row is replaced. Either may be nil.
func (tx *Tx) recount(before, after any) {
	if was, is := shareOf(before), shareOf(after); was != is {
		tx.addShare(was, -1)
		tx.addShare(is, 1)
	}
}

func (tx *Tx) addShare(share tally, sign int) {
	if share.doubts+share.machines == 0 {
		return
	}
	sum := tx.tally(share.pool)
	sum = tally{share.pool, sum.doubts + sign*share.doubts, sum.machines + sign*share.machines}
	var row any
	if sum.doubts+sum.machines > 0 {
		row = sum
	}
	tx.write(tableTallies, string(key(share.pool)), row)
}
