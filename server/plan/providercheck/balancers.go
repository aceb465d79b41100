package providercheck

import (
	"context"
	"fmt"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// checkBalancers checks that the load balancer groups in a pool's spec exist. A problem with a newly added group can reject the change. A
// problem with a group that the pool already had is only a warning, so that a deleted load balancer does not prevent scaling or fixing
// the pool.
func (q *objectCheck) checkBalancers(ctx context.Context, p provider.Provider, providerName string) {
	oldGroups := spec.Balancers(q.snapshot.Pool(q.pool.GetMetadata().GetName()).GetSpec(), providerName)
	if !state.UsesProvider(q.snapshot.Pool(q.pool.GetMetadata().GetName()), providerName) {
		oldGroups = nil
	}
	for _, group := range q.pool.GetSpec().GetLoadBalancers() {
		what := "load balancer " + group.GetName()
		switch _, err := provider.BalancerOf(p).Targets(ctx, group, nil); {
		case err != nil && spec.GroupIndex(oldGroups, group) >= 0:
			q.warn("provider %s: %s: %s", providerName, what, withoutName(providerName, err))
		case err != nil:
			q.recordProviderError(providerName, what, fmt.Errorf("%s: %w", what, err))
		case !q.unchanged:
			// A turn is the period in which a rollout or workflow may interrupt the machine's services.
			q.addInfo("%s: a machine leaves it for each turn, and drains for %s at most", what, provider.DrainTimeout(group))
		}
	}
}

// checkBalancers is the counterpart of [objectCheck.checkBalancers] for the check of a whole cloud account. It records whether each
// load balancer group that the requested machines would join exists.
func (c *accountCheck) checkBalancers(ctx context.Context) {
	for _, group := range c.wish.GetLoadBalancers() {
		c.step(ctx, "balancer", group.GetName(), func(ctx context.Context) (string, error) {
			_, err := provider.BalancerOf(c.provider).Targets(ctx, group, nil)
			return "the group exists", err
		})
	}
}
