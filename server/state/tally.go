package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// doubts counts the rows of a pool that [Snapshot.InDoubt] describes. It is derived from every write and never stored.
type doubts struct {
	pool string
	rows int
}

// InDoubt counts a pool's free slots, and its machines that are neither gone nor ready and undisturbed. Each slot that is out of
// service has one of these, so no more than so many are. It takes the same time for a pool of any size.
func (s *Snapshot) InDoubt(pool string) int {
	return get[doubts](s, tableDoubts, key(pool)).rows
}

// doubtedPool returns the pool in whose [Snapshot.InDoubt] a row counts, or "".
func doubtedPool(row any) string {
	switch row := row.(type) {
	case *provisionrv1.Slot:
		if row.GetHolder() == "" {
			return row.GetPool()
		}
	case *provisionrv1.Machine:
		status := row.GetStatus()
		disturbed := status.GetTurn() != nil || status.GetReboot() != nil || status.GetHold() != nil
		if phase := status.GetPhase(); disturbed || phase != provisionrv1.Phase_PHASE_READY && phase != provisionrv1.Phase_PHASE_GONE {
			return row.GetSpec().GetPool()
		}
	}
	return ""
}

// countDoubts keeps [Snapshot.InDoubt] true when a row is replaced. Either may be nil.
func (tx *Tx) countDoubts(before, after any) {
	if was, is := doubtedPool(before), doubtedPool(after); was != is {
		tx.addDoubts(was, -1)
		tx.addDoubts(is, 1)
	}
}

func (tx *Tx) addDoubts(pool string, n int) {
	if pool == "" {
		return
	}
	var row any
	if n += tx.InDoubt(pool); n != 0 {
		row = doubts{pool, n}
	}
	tx.write(tableDoubts, string(key(pool)), row)
}
