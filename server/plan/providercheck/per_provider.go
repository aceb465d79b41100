package providercheck

import (
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
)

// perProvider returns a copy of q for each of a pool's providers. Each copy collects its own findings, so the copies can run
// concurrently. [objectCheck.mergeIntoPlan] then adds the findings to q's change.
func (q *objectCheck) perProvider(pool *provisionrv1.Pool) (parts []*objectCheck) {
	pool = state.ShallowCopy(pool)
	stored := q.after.Pool(q.change.Name)
	pool.SlotProviders, pool.Rollout = stored.GetSlotProviders(), stored.GetRollout() // They decide each provider's share.
	for _, name := range spec.Providers(pool.GetSpec()) {
		part := *q
		part.wholePool = pool
		part.pool = state.At(pool, name)
		part.planned = q.change
		part.change = &provisionrv1.Change{Kind: q.change.Kind, Name: q.change.Name, Action: q.change.Action}
		parts = append(parts, &part)
	}
	return parts
}

// mergeIntoPlan adds the findings from one provider to the pool's entry in the plan.
func (q *objectCheck) mergeIntoPlan() {
	prefix := ""
	if len(q.wholePool.GetSpec().GetProviders()) > 1 {
		prefix = state.ProviderName(q.pool) + ": "
	}
	for _, line := range q.change.Provider {
		q.planned.Provider = append(q.planned.Provider, prefix+line)
	}
	for _, line := range q.change.Outlook {
		q.planned.Outlook = append(q.planned.Outlook, prefix+line)
	}
	if q.offer != "" {
		overview := plan.OverviewOf(q.planned)
		overview.Offers = append(overview.Offers, q.offer)
	}
	q.planned.Losses = append(q.planned.Losses, q.change.Losses...)
	q.planned.Warnings = append(q.planned.Warnings, q.change.Warnings...)
	q.planned.Errors = append(q.planned.Errors, q.change.Errors...)
}

// shareOf returns how many of a pool's machines a provider may have to supply. With providerPolicy: fallback, that is all of them.
func shareOf(pool *provisionrv1.Pool, provider string) (n uint32) {
	for index := range state.FinalNumbers(pool) {
		if state.FallsBack(pool) || state.ProviderFor(pool, index) == provider {
			n++
		}
	}
	return n
}

// firstSlots returns the two lowest machine numbers that a provider may be assigned, for use as examples in the plan. If a pool
// alternates between the providers a and b, they are 2 and 4 for b.
func firstSlots(pool *provisionrv1.Pool, provider string) (first, second int) {
	if !state.SpreadsOverProviders(pool) || !state.UsesProvider(pool, provider) {
		return 1, 2
	}
	var found []int
	for number := 1; len(found) < 2; number++ {
		if state.ProviderFor(pool, uint32(number)) == provider {
			found = append(found, number)
		}
	}
	return found[0], found[1]
}
