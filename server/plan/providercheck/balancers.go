package providercheck

import (
	"context"
	"fmt"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// balancers reads the groups that a pool names. Only a new one can refuse the change: one that has since gone must not keep the pool
// from being scaled or mended.
func (q *inquiry) balancers(ctx context.Context, p provider.Provider, name string) {
	had := spec.Balancers(q.snapshot.Pool(q.pool.GetMetadata().GetName()).GetSpec(), name)
	if !state.Names(q.snapshot.Pool(q.pool.GetMetadata().GetName()), name) {
		had = nil
	}
	for _, group := range q.pool.GetSpec().GetLoadBalancers() {
		what := "load balancer " + group.GetName()
		switch _, err := provider.BalancerOf(p).Targets(ctx, group, nil); {
		case err != nil && spec.GroupIndex(had, group) >= 0:
			q.warn("provider %s: %s: %s", name, what, withoutName(name, err))
		case err != nil:
			q.recordProviderError(name, what, fmt.Errorf("%s: %w", what, err))
		case !q.unchanged:
			q.say("%s: a machine leaves it for each turn, and drains for %s at most", what, provider.DrainTimeout(group))
		}
	}
}

// balancers reads the groups of the wish.
func (c *accountCheck) balancers(ctx context.Context) {
	for _, group := range c.wish.GetLoadBalancers() {
		c.step(ctx, "balancer", group.GetName(), func(ctx context.Context) (string, error) {
			_, err := provider.BalancerOf(c.provider).Targets(ctx, group, nil)
			return "the group exists", err
		})
	}
}
