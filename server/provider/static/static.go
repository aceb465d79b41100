package static

import (
	"context"
	"iter"
	"net/netip"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// userDataLimit bounds the configuration that an adopted machine fetches instead of user-data.
const userDataLimit = 64 << 10

// Config of a Provider. All fields are required.
type Config struct {
	// Name of the Provider object.
	Name string
	// Machines yields this server's current records of all machines.
	Machines func() iter.Seq[*provisionrv1.Machine]
	// Machine returns the record of the machine with the given ID, or nil.
	Machine func(id string) *provisionrv1.Machine
}

// Provider manages existing machines that users have adopted into a pool. It has no API to call, so it derives its instances from the
// cluster's own machine records. It is safe for concurrent use.
type Provider struct{ config Config }

var _ provider.Provider = (*Provider)(nil)

// Kind creates the providers of the kind static.
func Kind() provider.Kind {
	return provider.Kind{Name: "static", New: func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		return New(Config{Name: p.GetMetadata().GetName(), Machines: env.Machines, Machine: env.Machine})
	}}
}

// New returns a provider.
func New(c Config) (*Provider, error) {
	if c.Name == "" || c.Machines == nil || c.Machine == nil {
		return nil, provider.Errorf(provider.Invalid, "cannot make a static provider: a required field of its configuration is missing")
	}
	return &Provider{c}, nil
}

// List implements provider.Provider. It is always complete.
func (p *Provider) List(context.Context) iter.Seq2[provider.Instance, error] {
	return func(yield func(provider.Instance, error) bool) {
		for m := range p.config.Machines() {
			if p.has(m) && !yield(instance(m), nil) {
				return
			}
		}
	}
}

// has reports whether the machine belongs to this provider and exists.
func (p *Provider) has(m *provisionrv1.Machine) bool {
	switch m.GetStatus().GetPhase() {
	case provisionrv1.Phase_PHASE_TERMINATING, provisionrv1.Phase_PHASE_GONE:
		return false
	}
	return m.GetSpec().GetProvider() == p.config.Name && m.GetStatus().GetLaunch() != nil
}

func instance(m *provisionrv1.Machine) provider.Instance {
	id := m.GetMetadata().GetName()
	i := provider.Instance{MachineID: id, ProviderID: id, State: provider.Starting}
	if m.GetStatus().GetSessionSeen() {
		i.State = provider.Running
	}
	// A malformed address counts as unknown.
	i.Address, _ = netip.ParseAddr(m.GetStatus().GetAddress())
	i.Address6, _ = netip.ParseAddr(m.GetStatus().GetAddress6())
	return i
}

// Resolve implements provider.Provider. It accepts any requirements, because a machine is verified only after it has joined.
func (p *Provider) Resolve(_ context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return &provisionrv1.Offer{
		Choices: []*provisionrv1.Choice{{
			ImageName: "existing machine", Architecture: w.GetHardware().GetArchitecture(), PriceClass: "yours",
			Cpus: w.GetHardware().GetCpus(), MemoryMib: w.GetHardware().GetMemoryMib(),
		}},
		Warnings: []string{"each machine waits until someone adopts it: see `provisionr machine adopt --help`"},
	}, nil
}

// Launch implements provider.Provider: it answers at once with a machine that waits to be adopted.
func (p *Provider) Launch(_ context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	id := r.Request.GetMachineId()
	if err := r.Check(userDataLimit); err != nil {
		return provider.Instance{}, err
	}
	if m := p.config.Machine(id); p.has(m) {
		return instance(m), nil
	}
	return provider.Instance{}, provider.Errorf(provider.Unknown, "machine %s must not be launched: its record is gone or terminating", id)
}

// Terminate implements provider.Provider. It leaves the machine untouched; the servers reject its agent from now on.
func (p *Provider) Terminate(context.Context, string, string) error { return nil }

// Prune implements provider.Provider. It does nothing: if two machines share an identity, the servers quarantine them when they
// connect.
func (p *Provider) Prune(context.Context, string, string) error { return nil }

// EnsureNetwork implements provider.Provider. It returns the specification unchanged.
func (p *Provider) EnsureNetwork(_ context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	if _, err := netip.ParsePrefix(n.GetSpec().GetCidr()); err != nil {
		return nil, provider.Errorf(provider.Invalid, "network %s needs its range: it cannot be discovered from adopted machines: %w",
			n.GetMetadata().GetName(), err)
	}
	return proto.CloneOf(n.GetSpec()), nil
}

// Console implements provider.Provider. It reports that no console is available.
func (p *Provider) Console(_ context.Context, machineID, _ string) (string, error) {
	if p.has(p.config.Machine(machineID)) {
		return "this machine was adopted: ask its operator for the console output\n", nil
	}
	return "", provider.Errorf(provider.NotFound, "no machine %q", machineID)
}

// Capabilities implements provider.Provider.
func (p *Provider) Capabilities() provider.Capabilities {
	return provider.Capabilities{Adopted: true, UserDataLimit: userDataLimit}
}

// Restart implements provider.Provider. It always fails, because the provider has no access to its machines.
func (p *Provider) Restart(_ context.Context, machineID, _ string) error {
	return provider.Errorf(provider.Invalid, "cannot restart machine %s: a static provider has no access to its machines", machineID)
}
