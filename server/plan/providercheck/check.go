package providercheck

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// checkTimeout bounds each part of a provider's check.
const checkTimeout = time.Minute

// The topics of the findings that every provider gets.
const (
	topicAccount = provider.Account
	topicNetwork = "network"
	topicOffer   = "offer"
)

// accountCheck collects the findings about whether a provider's account can launch the machines that wish describes. A wish is a
// request for machines: their operating system, hardware, network and number.
type accountCheck struct {
	provider provider.Provider
	wish     *provisionrv1.Wish
	findings provider.Findings
}

// CheckAccount checks that a provider has the credentials, permissions, network and capacity that machines need. It reports problems as
// findings in the response, and returns an error only for an invalid request.
func (d *Checker) CheckAccount(
	ctx context.Context, snapshot *state.Snapshot, r *provisionrv1.CheckProviderRequest,
) (*provisionrv1.CheckProviderResponse, error) {
	object := snapshot.Provider(r.GetName())
	if spec.Traits(object).GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_ADOPTED {
		return nil, errs.New(errs.Invalid, "provider %s launches no machines, so it has nothing to check", r.GetName()).
			WithHint("`provisionr verify` checks the machines that you have adopted")
	}
	p, err := d.Providers.Provider(r.GetName())
	if err != nil {
		p = provider.Broken(err, provider.Capabilities{})
	}
	_, keeps := p.(provider.DiskKeeper)
	response := &provisionrv1.CheckProviderResponse{KeepsDisks: keeps && spec.Traits(object).GetDisks()}
	if response.Wish, err = wishToCheck(snapshot, r); err != nil {
		return nil, err
	}
	c := &accountCheck{provider: p, wish: response.Wish}
	if c.checkCredentials(ctx, object) && c.checkListing(ctx) {
		if !spec.Cloud(object) || c.checkNetwork(ctx) { // Outside clouds, EnsureNetwork would make changes.
			response.Choice = c.checkOffer(ctx)
		}
		// Set Bakes after getting the offer, because a pool still gets machines if its image cannot be baked.
		c.wish.Bakes = recipe.Bakes(snapshot, snapshot.Pool(r.GetPool()), r.GetName())
		c.checkBalancers(ctx)
		c.runProviderChecks(ctx, response.Choice)
	}
	seed, err := d.Seed(snapshot, c.wish.GetNetwork())
	c.checkRouteToServers(seed, err)
	response.Findings = c.findings
	return response, nil
}

// wishToCheck returns the wish for the request's pool, or for one small machine if the request names no pool.
func wishToCheck(snapshot *state.Snapshot, r *provisionrv1.CheckProviderRequest) (*provisionrv1.Wish, error) {
	pool := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "check"}, Spec: &provisionrv1.PoolSpec{
		Provider: r.GetName(), Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
		Hardware: &provisionrv1.Hardware{MemoryMib: spec.SmallMachineMiB},
	}}
	if r.GetPool() != "" {
		switch pool = proto.CloneOf(snapshot.Pool(r.GetPool())); {
		case pool == nil:
			return nil, errs.New(errs.NotFound, "there is no pool %q", r.GetPool()).WithHint("apply it first; with size 0 it launches nothing")
		case !state.UsesProvider(pool, r.GetName()):
			named := strings.Join(spec.Providers(pool.GetSpec()), " and ")
			return nil, errs.New(errs.Invalid, "pool %s uses provider %s, not %s", r.GetPool(), named, r.GetName())
		}
	}
	count := shareOf(pool, r.GetName())
	pool = state.At(pool, r.GetName())
	s := pool.GetSpec()
	s.Network = cmp.Or(r.GetNetwork(), s.GetNetwork())
	if r.GetPublicAddress() {
		s.Placement = cmp.Or(s.GetPlacement(), &provisionrv1.Placement{})
		s.Placement.PublicAddress = true
	}
	network := snapshot.NetworkOf(pool)
	if network.GetSpec().GetProvider() != r.GetName() {
		return nil, errs.New(errs.Invalid, "%s", strings.TrimSpace("provider "+r.GetName()+" has no network "+s.GetNetwork())).
			WithHint("apply a Network with spec.provider: %s", r.GetName())
	}
	wish := snapshot.WishOf(pool, network)
	wish.Count, wish.LoadBalancers = max(1, count), s.GetLoadBalancers()
	return wish, nil
}

// step runs one required check with a timeout, and records the result as a finding. It reports whether the check passed.
func (c *accountCheck) step(ctx context.Context, topic, subject string, call func(context.Context) (detail string, err error)) bool {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	detail, err := call(ctx)
	switch {
	case err == nil:
		c.findings.OK(topic, subject, detail)
	case provider.KindOf(err) == provider.Unknown && errs.HintOf(err) == "":
		c.findings.Missing(topic, subject, err.Error(), "check that this server reaches the provider, and try again")
	default:
		c.findings.Missing(topic, subject, err.Error(), errs.HintOf(err))
	}
	return err == nil
}

func (c *accountCheck) checkCredentials(ctx context.Context, object *provisionrv1.Provider) bool {
	if _, identified := c.provider.(provider.Identified); !identified {
		return true
	}
	return c.step(ctx, topicAccount, "identity", func(ctx context.Context) (string, error) {
		account, err := provider.AccountOf(ctx, c.provider)
		if err == nil && object.GetStatus() != nil {
			err = state.WrongAccount(object, account)
		}
		return account, err
	})
}

// checkListing checks that instances, kept disks and firewall groups can be listed, because the control loop depends on that. It reports
// whether the provider responds at all. If it does not, further checks would only return cached results.
func (c *accountCheck) checkListing(ctx context.Context) bool {
	var failure error
	listed := c.step(ctx, topicAccount, "instances", func(ctx context.Context) (string, error) {
		n := 0
		for i, err := range c.provider.List(ctx) {
			if failure = err; err != nil {
				return "", err
			}
			if i.State != provider.Gone {
				n++
			}
		}
		return fmt.Sprintf("%d of this cluster", n), ctx.Err()
	})
	if !listed {
		responded := failure != nil && provider.KindOf(failure) != provider.Unknown
		if !responded {
			c.findings = c.findings[len(c.findings)-1:] // Drop the finding about the identity, which came from a cache.
		}
		return responded
	}
	if keeper, ok := c.provider.(provider.DiskKeeper); ok {
		c.step(ctx, topicAccount, "kept disks", func(ctx context.Context) (string, error) {
			disks, err := keeper.KeptDisks(ctx, "")
			return fmt.Sprintf("%d of this cluster", len(disks)), err
		})
	}
	if groups, ok := c.provider.(provider.FirewallGroups); ok {
		c.step(ctx, topicAccount, "firewall groups", func(ctx context.Context) (string, error) {
			pools, err := groups.Firewalls(ctx)
			return fmt.Sprintf("%d of this cluster", len(pools)), err
		})
	}
	return true
}

// checkNetwork finds the wish's network, and fills in the provider's values.
func (c *accountCheck) checkNetwork(ctx context.Context) bool {
	return c.step(ctx, topicNetwork, c.wish.GetNetwork().GetMetadata().GetName(), func(ctx context.Context) (_ string, err error) {
		c.wish.Network, err = completeNetwork(ctx, c.provider, c.wish.GetNetwork())
		s := c.wish.GetNetwork().GetSpec()
		return strings.TrimSpace(s.GetId() + " " + s.GetCidr()), err
	})
}

// checkOffer checks that the provider has an image and a machine type for the wish. It returns the provider's first choice, or nil.
func (c *accountCheck) checkOffer(ctx context.Context) *provisionrv1.Choice {
	var offer *provisionrv1.Offer
	subject := c.wish.GetOs().GetDistribution() + " " + c.wish.GetOs().GetRelease()
	c.step(ctx, topicOffer, subject, func(ctx context.Context) (_ string, err error) {
		if offer, err = c.provider.Resolve(ctx, c.wish); err != nil {
			return "", err
		}
		if len(offer.GetChoices()) == 0 {
			return "", provider.Errorf(provider.NoCapacity, "the provider offers nothing")
		}
		return strings.Join(choiceLines(offer.GetChoices()[:1]), "; "), nil
	})
	for _, warning := range offer.GetWarnings() {
		c.findings.Warn(topicOffer, subject, warning, "")
	}
	if len(offer.GetChoices()) == 0 {
		return nil
	}
	return offer.GetChoices()[0]
}

// runProviderChecks runs the provider's own checks, if it has any.
func (c *accountCheck) runProviderChecks(ctx context.Context, choice *provisionrv1.Choice) {
	if checker, ok := c.provider.(provider.Checker); ok {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		c.findings = append(c.findings, checker.Check(ctx, c.wish, choice)...)
	}
}

// checkRouteToServers adds a finding about whether machines can reach the servers. seed contains the addresses that machines would connect
// to, and err is the error from computing it.
func (c *accountCheck) checkRouteToServers(seed *provisionrv1.Seed, err error) {
	const subject = "to the servers"
	if err != nil {
		c.findings.Missing(provider.Route, subject, err.Error(), errs.HintOf(err))
		return
	}
	dialled := "machines dial " + strings.Join(seed.GetApiEndpoints(), ", ") + " and " + strings.Join(seed.GetAgentEndpoints(), ", ")
	switch stranded := state.CheckServersReachable(c.wish.GetNetwork().GetMetadata().GetName(), seed); {
	// The machines run on a server's own host, so they need no route to it.
	case c.provider.Capabilities().HostBound:
		c.findings.OK(provider.Route, subject, dialled)
	case stranded != nil:
		c.findings.Missing(provider.Route, subject, stranded.Message, stranded.Hint)
	default:
		c.findings.Unknown(provider.Route, subject, dialled+"; only a launch shows whether they get through")
	}
}
