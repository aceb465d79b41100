package planner

import (
	"fmt"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// roundPause is how long a machine waits at the last of its pool's providers before its slot starts over, for each earlier machine
// that the slot has on record. With two providers that stay sold out, the second round begins after 5 minutes and the third after
// another 15. Records last for ForgetAfter, so a slot has about ten at most, and every leader counts the same.
const roundPause = 5 * time.Minute

// fallBack plans to give up a machine that its provider has refused for lack of capacity, so that the slot's next one goes to another,
// and reports whether it did. That one is created only when this one is gone, which takes a list that shows no instance of it.
func (p *planner) fallBack(ps *poolState, m *provisionrv1.Machine) bool {
	if !p.recall(m.GetMetadata().GetName()).SoldOut {
		return false
	}
	pool, s := ps.poolFor(p, m), ps.slots[m.GetSpec().GetIndex()]
	all, here := pool.GetSpec().GetProviders(), m.GetSpec().GetProvider()
	i := slices.Index(all, here)
	if !state.FallsBack(pool) || i < 0 || replace.TiedTo(p.Snapshot, pool, m.GetSpec().GetSlot()) != "" {
		return false
	}
	next := p.firstAnswering(all[i+1:])
	if pause := time.Duration(max(1, len(s.machines)-1)) * roundPause; next == "" && p.due(m.GetMetadata().GetCreated().AsTime().Add(pause)) {
		next = p.firstAnswering(all[:i])
	}
	if next == "" {
		return false
	}
	set := SetPhase(m, terminating, fmt.Sprintf("provider %s has no capacity or quota for it, so provider %s is tried", here, next), time.Time{})
	set.FallBackTo = next
	p.setPhase(set)
	return true
}

// firstAnswering returns the first of some providers that has no outage, or "".
func (p *planner) firstAnswering(providers []string) string {
	for _, name := range providers {
		if p.Listings[name].Known {
			return name
		}
	}
	return ""
}
