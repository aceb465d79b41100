package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// tally contains counters for one pool, so that queries need not scan its machines. It is updated on every write and is not saved in
// snapshots.
type tally struct {
	pool string
	// maybeUnavailable is the result of [Snapshot.InDoubt]. machines counts the machines that are not gone.
	maybeUnavailable, machines int
}

// InDoubt returns a cheap upper bound on the number of a pool's slots that are out of service. It counts the empty slots, the machines
// that are neither ready nor gone, and the machines that have a turn to interrupt services, a reboot or an operator's hold.
func (s *Snapshot) InDoubt(pool string) int { return s.tally(pool).maybeUnavailable }

// HasMachines reports whether a pool has a machine that is not gone.
func (s *Snapshot) HasMachines(pool string) bool { return s.tally(pool).machines > 0 }

func (s *Snapshot) tally(pool string) tally { return get[tally](s, tableTallies, key(pool)) }

// shareOf returns what a row adds to the tally of its pool, or the zero value.
func shareOf(row any) (share tally) {
	switch row := row.(type) {
	case *provisionrv1.Slot:
		if row.GetHolder() == "" {
			share = tally{pool: row.GetPool(), maybeUnavailable: 1}
		}
	case *provisionrv1.Machine:
		status := row.GetStatus()
		if status.GetPhase() != provisionrv1.Phase_PHASE_GONE {
			share.machines = 1
		}
		disturbed := status.GetTurn() != nil || status.GetReboot() != nil || status.GetHold() != nil
		notReady := share.machines == 1 && status.GetPhase() != provisionrv1.Phase_PHASE_READY
		if disturbed || notReady {
			share.maybeUnavailable = 1
		}
		share.pool = row.GetSpec().GetPool()
	}
	return share
}

// recount updates the tallies when the row before is replaced by after. Either may be nil.
func (tx *Tx) recount(before, after any) {
	if was, is := shareOf(before), shareOf(after); was != is {
		tx.addShare(was, -1)
		tx.addShare(is, 1)
	}
}

func (tx *Tx) addShare(share tally, sign int) {
	if share.maybeUnavailable+share.machines == 0 {
		return
	}
	sum := tx.tally(share.pool)
	sum = tally{share.pool, sum.maybeUnavailable + sign*share.maybeUnavailable, sum.machines + sign*share.machines}
	var row any
	if sum.maybeUnavailable+sum.machines > 0 {
		row = sum
	}
	tx.write(tableTallies, string(key(share.pool)), row)
}
