package grant

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// checkPlaces checks where a changed pool would run. The caller has only a grant, a permission for this one pool that lists the
// providers and networks that the pool may use. checkPlaces refuses a new provider or network that the grant does not list, and any
// change to the pool's image, load balancers or cloud identity (see checkAccount).
func (c change) checkPlaces() error {
	for _, provider := range spec.Providers(c.after.GetSpec()) {
		if !usesProvider(c.before, provider) && !state.GrantLists(c.grant.Providers, provider) {
			return c.errNeedsGrantField("using the provider "+provider, "providers: ["+provider+"]")
		}
		if err := cmp.Or(c.checkNetwork(provider), c.checkAccount(provider)); err != nil {
			return err
		}
	}
	// Settings for a provider that the pool does not use would take effect with a later move.
	for _, provider := range slices.Sorted(maps.Keys(c.after.GetSpec().GetPerProvider())) {
		if err := c.checkAccount(provider); err != nil {
			return err
		}
	}
	return nil
}

func usesProvider(p *provisionrv1.Pool, provider string) bool {
	return p != nil && state.UsesProvider(p, provider)
}

// checkNetwork refuses a change of network unless the grant lists the new one. A grant that lists no networks allows the default
// network of each provider that it lists.
func (c change) checkNetwork(provider string) error {
	networkOf := func(p *provisionrv1.Pool) string {
		p = state.At(p, provider)
		return cmp.Or(p.GetSpec().GetNetwork(), c.snapshot.NetworkOf(p).GetMetadata().GetName())
	}
	network, allowed := networkOf(c.after), c.grant.Networks
	if len(allowed) == 0 && state.GrantLists(c.grant.Providers, provider) {
		allowed = []string{networkOf(&provisionrv1.Pool{Spec: &provisionrv1.PoolSpec{Provider: provider}})}
	}
	// A pool may stay in its current network, even if the grant does not list it.
	if state.GrantLists(allowed, network) || usesProvider(c.before, provider) && networkOf(c.before) == network {
		return nil
	}
	return c.errNeedsGrantField("using the network "+network, "networks: ["+network+"]")
}

// checkAccount refuses a change to what a pool takes from a provider's account, such as an identity or another team's image.
// The settings may be dropped together with the provider.
func (c change) checkAccount(provider string) error {
	was, is := accountSettings(c.before, provider).ProtoReflect(), accountSettings(c.after, provider).ProtoReflect()
	fields := is.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		changed := was.Has(f) != is.Has(f) || is.Has(f) && !was.Get(f).Equal(is.Get(f))
		// The only change allowed is removing a setting for a provider that the pool will not use.
		if changed && (is.Has(f) || usesProvider(c.after, provider)) {
			return c.errNeedsClusterRole("changing spec." + f.JSONName() + " at provider " + provider)
		}
	}
	return nil
}

// accountSettings returns a pool's image, load balancers and placement at a provider, without the choice of availability zones.
func accountSettings(p *provisionrv1.Pool, provider string) *provisionrv1.ProviderSettings {
	// The pool's top-level settings apply only at the providers that it uses.
	there := &provisionrv1.PoolSpec{PerProvider: p.GetSpec().GetPerProvider()}
	if usesProvider(p, provider) {
		there = p.GetSpec()
	}
	there = spec.At(there, provider)
	placement := proto.CloneOf(cmp.Or(there.GetPlacement(), &provisionrv1.Placement{}))
	placement.Zones, placement.Spread = nil, nil
	if proto.Size(placement) == 0 {
		placement = nil
	}
	return &provisionrv1.ProviderSettings{Image: there.GetImage(), Placement: placement, LoadBalancers: there.GetLoadBalancers()}
}
