package server

import (
	"context"
	"iter"
	"log/slog"
	"path/filepath"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/provider/qemu"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/provider/static"
)

// builder creates the providers of one kind.
type builder struct {
	// build creates a provider without calling any API.
	build func(*Server, *provisionrv1.Provider) (provider.Provider, error)
	// bound means that the provider runs only on its owner; capabilities then describes it to the other members.
	bound        bool
	capabilities func(*provisionrv1.Provider) provider.Capabilities
	// host means that building changes the host, and that the owner is the gateway of the machines' network.
	host bool
}

// builders returns the kinds of providers that need no cloud, by their field name in a manifest.
func builders() map[string]builder {
	return map[string]builder{
		"local":  {build: (*Server).buildLocal, bound: true, host: true, capabilities: constant(new(local.Provider).Capabilities())},
		"qemu":   {build: (*Server).buildQemu, bound: true, host: true, capabilities: constant(new(qemu.Provider).Capabilities())},
		"sim":    {build: (*Server).buildSim, bound: true, capabilities: simCapabilities},
		"static": {build: (*Server).buildStatic},
	}
}

func constant(c provider.Capabilities) func(*provisionrv1.Provider) provider.Capabilities {
	return func(*provisionrv1.Provider) provider.Capabilities { return c }
}

func builderOf(p *provisionrv1.Provider) builder {
	b, ok := builders()[spec.ProviderKind(p)]
	if !ok && spec.ProviderKind(p) != "" {
		b.build = (*Server).buildCloud
	}
	return b
}

func (s *Server) buildCloud(p *provisionrv1.Provider) (provider.Provider, error) {
	for _, kind := range s.config.Kinds {
		if kind.Name == spec.ProviderKind(p) {
			return kind.New(provider.Env{ClusterID: s.cluster(), Logger: s.providerLog(p)}, p)
		}
	}
	return nil, provider.Errorf(provider.Invalid, "this server was built without providers of kind %s: use a release, or `make build`", spec.ProviderKind(p))
}

// buildLocal returns the provider that startLocal started.
func (s *Server) buildLocal(*provisionrv1.Provider) (provider.Provider, error) {
	if s.local == nil {
		return nil, provider.Errorf(provider.Invalid, "member %s runs no system containers: start it with --local", s.config.Name)
	}
	return startedBefore{s.local}, nil
}

// startedBefore hides the Run method of a provider that is already running.
type startedBefore struct{ provider.Provider }

func (s *Server) buildSim(p *provisionrv1.Provider) (provider.Provider, error) {
	if cloud := s.config.Simulation.Cloud; cloud != nil {
		return cloud(s.cluster()), nil
	}
	return sim.New(sim.Config{
		ClusterID: s.cluster(), Spec: p.GetSpec().GetSim(), CallsPerSecond: p.GetSpec().GetCallsPerSecond(), Boot: s.config.Simulate,
	})
}

func simCapabilities(p *provisionrv1.Provider) provider.Capabilities {
	return sim.Capabilities(p.GetSpec().GetSim())
}

func (s *Server) buildQemu(p *provisionrv1.Provider) (provider.Provider, error) {
	name := p.GetMetadata().GetName()
	return qemu.New(qemu.Config{
		Site: s.site(name, filepath.Join(QemuDir(s.config.DataDir), name), s.providerLog(p)), Spec: p.GetSpec().GetQemu(),
	})
}

func (s *Server) providerLog(p *provisionrv1.Provider) *slog.Logger {
	return s.config.Logger.With("part", spec.ProviderKind(p), "provider", p.GetMetadata().GetName())
}

func (s *Server) buildStatic(p *provisionrv1.Provider) (provider.Provider, error) {
	return static.New(static.Config{
		Name:     p.GetMetadata().GetName(),
		Machines: func() iter.Seq[*provisionrv1.Machine] { return s.store.Read().Machines() },
	})
}

// trials creates temporary providers for plans.
type trials struct {
	*Server
}

// Provider returns a running provider, on this member or on its owner.
func (t trials) Provider(name string) (provider.Provider, error) { return t.directory.Provider(name) }

// Trial creates a provider from an object that has not been applied.
func (t trials) Trial(p *provisionrv1.Provider) (provider.Provider, error) {
	b := builderOf(p)
	if b.build == nil || b.host {
		return nil, errs.New(errs.Unsupported, "a provider of kind %s cannot be checked before it is applied", spec.ProviderKind(p))
	}
	return b.build(t.Server, p)
}

// broken stands in for a provider that could not be created. Every call fails with the cause, so its machines count as unknown.
type broken struct {
	err  error
	caps provider.Capabilities
}

func (b broken) unknown() error { return provider.Errorf(provider.Unknown, "%w", b.err) }

func (b broken) List(context.Context) iter.Seq2[provider.Instance, error] {
	return func(yield func(provider.Instance, error) bool) { yield(provider.Instance{}, b.unknown()) }
}

func (b broken) Resolve(context.Context, *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return nil, provider.Errorf(provider.Invalid, "%w", b.err)
}

func (b broken) Launch(context.Context, provider.LaunchRequest) (provider.Instance, error) {
	return provider.Instance{}, b.unknown()
}

func (b broken) Terminate(context.Context, string, string) error { return b.unknown() }
func (b broken) Restart(context.Context, string, string) error   { return b.unknown() }
func (b broken) Prune(context.Context, string, string) error     { return b.unknown() }

func (b broken) EnsureNetwork(context.Context, *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	return nil, b.unknown()
}

func (b broken) Console(context.Context, string, string) (string, error) { return "", b.unknown() }
func (b broken) Capabilities() provider.Capabilities                     { return b.caps }
