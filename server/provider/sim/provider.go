package sim

import (
	"cmp"
	"context"
	"iter"
	"net/netip"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// Provider implements provider.Provider for one cluster on a simulated [Cloud].
type Provider struct {
	provider.FirewallGroups
	provider.Imager

	cloud   *Cloud
	cluster string
	limiter *provider.Limiter
}

// Limiter returns the limiter that all calls wait for.
func (p *Provider) Limiter() *provider.Limiter { return p.limiter }

// Cloud returns the cloud that the provider reaches.
func (p *Provider) Cloud() *Cloud { return p.cloud }

// Capabilities implements provider.Provider.
func (p *Provider) Capabilities() provider.Capabilities {
	c := p.cloud.Capabilities
	c.Start = !p.cloud.CannotStart
	c.UserDataLimit = cmp.Or(c.UserDataLimit, 16<<10)
	return c
}

// List implements provider.Provider: one call for each page.
func (p *Provider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return func(yield func(provider.Instance, error) bool) {
		after := ""
		for more := true; more; {
			var page []provider.Instance
			err := p.call(ctx, opList, "", func() error {
				page, more = p.cloud.page(p.cluster, after, p.cloud.Capabilities.ListPage)
				return nil
			})
			if err != nil {
				yield(provider.Instance{}, err)
				return
			}
			for _, i := range page {
				after = i.ProviderID
				if !yield(i, nil) {
					return
				}
			}
		}
	}
}

// Launch implements provider.Provider. Like the real providers, it looks for an existing instance on later attempts and attaches
// each kept disk with a separate call.
func (p *Provider) Launch(ctx context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	id := r.Request.GetMachineId()
	if err := r.Check(p.Capabilities().UserDataLimit); err != nil {
		return provider.Instance{}, err
	}
	if len(r.Request.GetKeptDisks()) > 0 || r.Request.GetPublicAddress() != "" {
		err := p.call(ctx, opDisks, id, func() error {
			_, err := lockedAPI{p}.checkAvailable(r.Request)
			return err
		})
		if err != nil {
			return provider.Instance{}, err
		}
	}
	made, err := p.ensureInstance(ctx, r)
	if err != nil {
		return provider.Instance{}, err
	}
	for _, n := range r.Request.GetKeptDisks() {
		if err := p.call(ctx, opAttach, id, func() error { return lockedAPI{p}.attach(r.Request, made.ProviderID, n) }); err != nil {
			return provider.Instance{}, err
		}
	}
	return made, nil
}

// ensureInstance finds or makes the machine's instance.
func (p *Provider) ensureInstance(ctx context.Context, r provider.LaunchRequest) (made provider.Instance, err error) {
	id := r.Request.GetMachineId()
	if r.Request.GetAttempt() > 1 {
		err = p.call(ctx, opFind, id, func() error {
			if instances := p.cloud.instancesOf(machineKey{p.cluster, id}); len(instances) > 0 {
				made = instances[0].Instance
			}
			return nil
		})
		if err != nil || made.ProviderID != "" {
			return made, err
		}
	}
	return query(ctx, p, opLaunch, id, func() (provider.Instance, error) { return p.cloud.create(p.cluster, r) })
}

func (p *Provider) instances() driver.Instances[*Instance] {
	return driver.NewInstances(driver.Opened(lockedAPI{p}))
}

// Terminate implements provider.Provider.
func (p *Provider) Terminate(ctx context.Context, machineID, providerID string) error {
	return p.call(ctx, opTerminate, machineID, func() error { return p.instances().Terminate(ctx, machineID, providerID) })
}

// Restart implements provider.Provider.
func (p *Provider) Restart(ctx context.Context, machineID, providerID string) error {
	return p.call(ctx, opRestart, machineID, func() error { return p.instances().Restart(ctx, machineID, providerID) })
}

// Prune implements provider.Provider.
func (p *Provider) Prune(ctx context.Context, machineID, keep string) error {
	return p.call(ctx, opPrune, machineID, func() error { return p.instances().Prune(ctx, machineID, keep) })
}

func (p lockedAPI) FindInstances(_ context.Context, machineID, _ string) (all []driver.Instance[*Instance], err error) {
	for _, i := range p.cloud.instancesOf(machineKey{p.cluster, machineID}) {
		all = append(all, driver.Instance[*Instance]{ID: i.ProviderID, Raw: i})
	}
	return all, nil
}

func (p lockedAPI) DeleteInstance(_ context.Context, i *Instance, duplicate bool) error {
	p.cloud.remove(i, !duplicate)
	return nil
}

func (p lockedAPI) DeleteLeftovers(_ context.Context, machineID string) error {
	delete(p.cloud.leftovers, machineKey{p.cluster, machineID})
	return nil
}

func (lockedAPI) RestartInstance(_ context.Context, i *Instance) error {
	i.Restarts++
	select {
	case i.restarted <- struct{}{}:
	default: // The previous restart is still pending.
	}
	return nil
}

func (lockedAPI) ReadConsole(_ context.Context, i *Instance) (string, error) { return i.Console, nil }

// Resolve implements provider.Provider.
func (p *Provider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return query(ctx, p, opResolve, "", func() (*provisionrv1.Offer, error) { return p.cloud.offer(w) })
}

// EnsureNetwork implements provider.Provider. Any range is usable where Provisionr assigns the addresses.
func (p *Provider) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	return query(ctx, p, opNetwork, "", func() (*provisionrv1.NetworkSpec, error) {
		if err := checkNetwork(n.GetSpec().GetId()); err != nil {
			return nil, err
		}
		spec := proto.CloneOf(n.GetSpec())
		spec.Cidr = cmp.Or(spec.GetCidr(), defaultRange.String())
		cidr, err := netip.ParsePrefix(spec.GetCidr())
		if err != nil {
			return nil, provider.Errorf(provider.Invalid, "cannot use network: %w", err)
		}
		spec.Gateway = cmp.Or(spec.GetGateway(), cidr.Masked().Addr().Next().String())
		return spec, nil
	})
}

// Console implements provider.Provider.
func (p *Provider) Console(ctx context.Context, machineID, providerID string) (string, error) {
	return query(ctx, p, opConsole, machineID, func() (string, error) { return p.instances().Console(ctx, machineID, providerID) })
}
