package hosting

import (
	"context"
	"iter"
	"net"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/provider/remote"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// reportTimeout bounds the commit of an event or of this member's record.
	reportTimeout = 10 * time.Second
	// consoleTimeout bounds a request for a machine's console output.
	consoleTimeout = 10 * time.Second
)

// Config of a member's Providers. All fields are required.
type Config struct {
	// Kinds are the kinds of providers that this server can create.
	Kinds []provider.Kind
	// Env is given to each provider. Machines, Machine, RepositoryHost and Local are filled in.
	Env   provider.Env
	Store *state.Store
	// Conns reaches other members.
	Conns remote.Conns
	// Leads reports whether this member is the leader.
	Leads func() bool
	// Record commits an event.
	Record func(context.Context, *provisionrv1.Event) error
}

// Providers gives one server (member) access to all providers of the cluster. A provider that is bound to a host runs only on its
// owner, to which the other servers forward their calls.
type Providers struct {
	*remote.Directory
	config Config
	// here has the providers that run on this member.
	here provider.Registry
}

// New returns a Providers in which no provider runs yet, and registers the service through which other servers call this server's
// providers.
func New(c Config, rpc grpc.ServiceRegistrar) (h *Providers, err error) {
	h = &Providers{config: c}
	h.config.Env.Machines = func() iter.Seq[*provisionrv1.Machine] { return c.Store.Read().Machines() }
	h.config.Env.Machine = func(id string) *provisionrv1.Machine { return c.Store.Read().Machine(id) }
	h.config.Env.RepositoryHost = h.repositoryHost
	memberv1.RegisterProviderServiceServer(rpc, remote.NewServer(&h.here))
	h.Directory, err = remote.NewDirectory(remote.Config{
		Self: c.Env.Member, Local: &h.here, Conns: c.Conns,
		Owner:        func(name string) string { return spec.Owner(c.Store.Read().Provider(name)) },
		Capabilities: func(name string) provider.Capabilities { return h.capabilities(c.Store.Read().Provider(name)) },
	})
	return h, err
}

// StartLocal starts the provider of system containers on a network. It must precede Start.
func (h *Providers) StartLocal(ctx context.Context, group *errgroup.Group, network *provisionrv1.Network) error {
	env := h.config.Env
	env.Logger = env.Logger.With("part", "local")
	p, err := local.Open(ctx, env, network)
	if err != nil {
		return err
	}
	h.config.Env.Local = p
	group.Go(func() error { return p.Run(ctx) })
	return nil
}

// Start creates the providers that are in the state, and then follows the state until ctx ends.
func (h *Providers) Start(ctx context.Context, group *errgroup.Group) {
	keep := &keeper{
		self: h.config.Env.Member, store: h.config.Store, registry: &h.here, log: h.config.Env.Logger.With("part", "provider"),
		build: h.build, capabilities: h.capabilities,
		report: func(ctx context.Context, p *provisionrv1.Provider, err error) {
			group.Go(func() error {
				h.reportBroken(ctx, p, err)
				return nil
			})
		},
	}
	keep.sync(ctx, h.config.Store.Read())
	group.Go(func() error { return keep.run(ctx) })
}

// Trial creates a temporary provider for a plan, from an object that has not been applied. It stops when ctx ends.
func (h *Providers) Trial(ctx context.Context, p *provisionrv1.Provider) (provider.Provider, error) {
	if spec.ProviderKind(p) == "" || spec.OnHost(p) {
		return nil, errs.New(errs.Unsupported, "a provider of kind %s cannot be checked before it is applied", spec.ProviderKind(p))
	}
	made, err := h.build(p)
	if r, ok := made.(runner); ok && err == nil {
		go r.Run(ctx) // Its calls report any failure.
	}
	return made, err
}

// Console asks a machine's provider for its console.
func (h *Providers) Console(ctx context.Context, m *provisionrv1.Machine) (string, error) {
	p, err := h.Provider(m.GetSpec().GetProvider())
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, consoleTimeout)
	defer cancel()
	return p.Console(ctx, m.GetMetadata().GetName(), m.GetStatus().GetProviderId())
}

// kind returns a provider's kind, or the zero Kind if this member lacks it.
func (h *Providers) kind(p *provisionrv1.Provider) provider.Kind {
	for _, kind := range h.config.Kinds {
		if kind.Name == spec.ProviderKind(p) {
			return kind
		}
	}
	return provider.Kind{}
}

func (h *Providers) build(p *provisionrv1.Provider) (provider.Provider, error) {
	kind, env := h.kind(p), h.config.Env
	if kind.New == nil {
		return nil, provider.Errorf(provider.Invalid, "this server was built without providers of kind %s: use a release, or `make build`", spec.ProviderKind(p))
	}
	env.Logger = env.Logger.With("part", kind.Name, "provider", p.GetMetadata().GetName())
	return kind.New(env, p)
}

// capabilities describes a provider that does not run here.
func (h *Providers) capabilities(p *provisionrv1.Provider) provider.Capabilities {
	if describe := h.kind(p).Capabilities; describe != nil {
		return describe(p)
	}
	return provider.Capabilities{}
}

// repositoryHost reports whether any pool has a package repository on the given host, so that the machines' HTTP proxy may connect to
// it. If host includes a port, the repository must name that port.
func (h *Providers) repositoryHost(host string) bool {
	for pool := range h.config.Store.Read().Pools() {
		for _, r := range pool.GetSpec().GetRepositories() {
			for _, uri := range r.GetUris() {
				if u, err := url.Parse(uri); err == nil && (u.Hostname() == host || u.Host == host && !onlyOnThisHost(u.Hostname())) {
					return true
				}
			}
		}
	}
	return false
}

// onlyOnThisHost reports whether a name leads to an address that machines cannot reach, and that the proxy must not open to them.
func onlyOnThisHost(name string) bool {
	addresses, _ := net.LookupIP(name) // An upstream proxy may know a name that this host does not.
	return slices.ContainsFunc(addresses, func(ip net.IP) bool { return !ip.IsGlobalUnicast() })
}

// reportBroken records an event about a provider that cannot be created. Only its owner does so, or the leader if it has none.
func (h *Providers) reportBroken(ctx context.Context, p *provisionrv1.Provider, err error) {
	self := h.config.Env.Member
	owner := spec.Owner(p)
	responsible := owner == self || owner == "" && h.config.Leads()
	if !responsible {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	failed := h.config.Record(ctx, event.ProviderFailed.New(
		"provider "+p.GetMetadata().GetName()+" on member "+self+": "+err.Error()))
	if failed != nil && ctx.Err() == nil {
		h.config.Env.Logger.Warn("cannot record an event", "err", failed)
	}
}
