package notify

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
)

// maxHoldWarnings bounds the overdue holds of one pool that are warned about at a time, because one command can hold all its machines.
const maxHoldWarnings = 3

// announceOverdueHolds tells the operators, once a day, of the holds that stay although their time is up.
func (w *Warner) announceOverdueHolds(ctx context.Context) {
	snapshot, now, overdue := w.Store.Read(), time.Now(), map[string]int{}
	for m := range snapshot.Machines() {
		hold, pool, slot := m.GetStatus().GetHold(), m.GetSpec().GetPool(), findings.Name(m)
		if !findings.HoldOverdue(hold, now) || findings.Leaves(m) || overdue[pool] == maxHoldWarnings {
			continue
		}
		overdue[pool]++
		e := event.HoldOverdue.New(m, "a hold is overdue, and nothing is repaired: "+findings.HoldLine(slot, hold))
		if !recordedSince(snapshot, e, now.Add(-warningRepeat)) {
			w.announce(ctx, e)
		}
	}
}
