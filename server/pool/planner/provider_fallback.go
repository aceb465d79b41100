package planner

import (
	"fmt"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// roundPause is the unit of backoff when all of a pool's providers are out of capacity. Before a slot starts over at the first
// provider, its machine waits at the last one for roundPause times the number of the slot's earlier machine records.
//
// For example, with two providers the second round begins after 5 minutes, and the third after another 15. Records expire after
// ForgetAfter, so a slot has about ten at most. They are replicated, so every leader computes the same pause.
const roundPause = 5 * time.Minute

// fallBack plans to abandon a machine for which its provider has no capacity, so that the slot's next machine is launched at another
// provider. It reports whether it planned that. The next machine is created only after a list of instances confirms that m does not
// exist.
func (p *planner) fallBack(ps *poolState, m *provisionrv1.Machine) bool {
	if !p.memoryOf(m.GetMetadata().GetName()).SoldOut {
		return false
	}
	pool, s := ps.targetPool(p, m), ps.slots[m.GetSpec().GetIndex()]
	all, here := pool.GetSpec().GetProviders(), m.GetSpec().GetProvider()
	i := slices.Index(all, here)
	if !state.FallsBack(pool) || i < 0 || replace.TiedTo(p.Snapshot, pool, m.GetSpec().GetSlot()) != "" {
		return false
	}
	next := p.firstAvailableProvider(all[i+1:])
	if pause := time.Duration(max(1, len(s.machines)-1)) * roundPause; next == "" && p.due(m.GetMetadata().GetCreated().AsTime().Add(pause)) {
		next = p.firstAvailableProvider(all[:i])
	}
	if next == "" {
		return false
	}
	set := SetPhase(m, terminating, fmt.Sprintf("provider %s has no capacity or quota for it, so provider %s is tried", here, next), time.Time{})
	set.FallBackTo = next
	p.setPhase(set)
	return true
}

// firstAvailableProvider returns the first of some providers that has no outage, or "".
func (p *planner) firstAvailableProvider(providers []string) string {
	for _, name := range providers {
		if p.Listings[name].Complete {
			return name
		}
	}
	return ""
}
