package notify

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/pki/expiry"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// renewalInterval is how often the leader looks for keys and certificates that a person must renew. It is shorter than warningInterval,
	// because a certificate that lives for an hour gives only a quarter of an hour's notice.
	renewalInterval = 30 * time.Second
	// maxRenewals bounds what is announced for one pool at a time, because each of its machines may have a certificate of its own.
	maxRenewals = 20
)

// renewal is a key or certificate that a person must renew. The pool is empty if it is a provider's.
type renewal struct{ pool, message string }

// announceRenewals notifies the operators, once, of each expiring key or certificate that Provisionr cannot renew itself. It returns
// the set that has been announced, which the caller passes to the next call as before. An announcement is also recorded as an event for
// later leaders. The event alone is not enough, because a busy cluster drops events in less than 30 days, while the renewal may still
// be due.
func (w *Warner) announceRenewals(ctx context.Context, before map[renewal]bool) map[renewal]bool {
	snapshot, announced := w.Store.Read(), map[renewal]bool{}
	for _, r := range dueRenewals(snapshot, time.Now()) {
		e := event.RenewalNeeded.New(r.pool, r.message)
		announced[r] = before[r] || recordedSince(snapshot, e, time.Time{}) || w.announce(ctx, e)
	}
	return announced
}

func dueRenewals(s *state.Snapshot, now time.Time) []renewal {
	var all []renewal
	for p := range s.Pools() {
		name := p.GetMetadata().GetName()
		lines := expiriesIn(s, name)
		for _, line := range lines[:min(len(lines), maxRenewals)] {
			all = append(all, renewal{pool: name, message: "pool " + name + ": " + line})
		}
	}
	for p := range s.Providers() {
		for _, line := range findings.ExpiringAuthorities(p, now) {
			all = append(all, renewal{message: "provider " + p.GetMetadata().GetName() + ": " + line})
		}
	}
	return all
}

// expiriesIn returns a line for each key or certificate that any of a pool's machines warns about.
func expiriesIn(s *state.Snapshot, pool string) []string {
	lines := map[string]bool{}
	for m := range s.MachinesOf(pool) {
		for _, w := range m.GetStatus().GetWarnings() {
			if w.GetKind() != provisionrv1.FailureKind_FAILURE_KIND_EXPIRY {
				continue
			}
			lines[expiry.Line(w.GetSubject(), w.GetCause(), w.GetNext())] = true
			// If several items expire, the warning's evidence has a line for each additional item.
			for _, further := range w.GetEvidence() {
				lines[further] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(lines))
}
