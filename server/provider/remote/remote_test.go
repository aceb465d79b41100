package remote_test

import (
	"context"
	"errors"
	"iter"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/remote"
)

// owner simulates server s2, which runs the provider "local", behind an in-memory gRPC connection.
type owner struct {
	conn     *grpc.ClientConn
	server   *grpc.Server
	registry provider.Registry
}

func newOwner(t *testing.T) *owner {
	t.Helper()
	o := &owner{}
	o.serve(t, remote.NewServer(&o.registry))
	return o
}

func (o *owner) serve(t *testing.T, service memberv1.ProviderServiceServer) {
	t.Helper()
	o.server = grpc.NewServer()
	memberv1.RegisterProviderServiceServer(o.server, service)
	listener := bufconn.Listen(1 << 20)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = o.server.Serve(listener)
	}()
	conn, err := grpc.NewClient("passthrough:///s2", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	o.conn = conn
	t.Cleanup(func() {
		_ = conn.Close()
		o.server.Stop()
		<-done
	})
}

func (o *owner) Conn(_ context.Context, member string) (*grpc.ClientConn, error) {
	if member != "s2" {
		return nil, errors.New("no such member")
	}
	return o.conn, nil
}

// leaderDirectory returns the Directory of server s1. In it, "local" is owned by s2, "own" by s1 itself, and "lost" by an unreachable
// server.
func (o *owner) leaderDirectory(t *testing.T, local *provider.Registry) *remote.Directory {
	t.Helper()
	d, err := remote.NewDirectory(remote.Config{
		Self: "s1", Local: local, Conns: o,
		Owner: func(name string) string { return map[string]string{"local": "s2", "lost": "s3", "own": "s1"}[name] },
		Capabilities: func(string) provider.Capabilities {
			return provider.Capabilities{UserDataLimit: 16 << 10, HostBound: true, Grouped: true}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestRemoteConforms(t *testing.T) {
	o := newOwner(t)
	cloud := providertest.Cloud{Latency: 5 * time.Millisecond}
	controls := providertest.SimControls(&cloud)
	controls.Limited = func(provider.Provider) uint64 { return cloud.Provider("any").Limiter().Calls() }
	directory := o.leaderDirectory(t, &provider.Registry{})
	const credentials = "the cloud behind it has none"
	providertest.Run(t, providertest.Config{
		New: func(t *testing.T, cluster string) provider.Provider {
			// The suite uses several clusters, but a server has only one, so swap the owner's provider before each call.
			p, err := directory.Provider("local")
			if err != nil {
				t.Fatal(err)
			}
			groups, ok := p.(provider.FirewallGroups)
			if !ok {
				t.Fatal("the client does not implement provider.FirewallGroups")
			}
			return &clusterClient{Provider: p, groups: groups, register: func() { o.registry.Set("local", cloud.Provider(cluster)) }}
		},
		Typos: providertest.SimTypos(), Cloud: controls,
		Without: map[providertest.Case]string{providertest.MissingCredentials: credentials, providertest.RefusedCredentials: credentials},
	})
}

// clusterClient is a client that registers its own cluster's provider at the owner before each call.
type clusterClient struct {
	provider.Provider
	groups   provider.FirewallGroups
	register func()
}

func (s *clusterClient) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	s.register()
	return s.Provider.List(ctx)
}

func (s *clusterClient) Launch(ctx context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	s.register()
	return s.Provider.Launch(ctx, r)
}

func (s *clusterClient) Terminate(ctx context.Context, machineID, providerID string) error {
	s.register()
	return s.Provider.Terminate(ctx, machineID, providerID)
}

func (s *clusterClient) Restart(ctx context.Context, machineID, providerID string) error {
	s.register()
	return s.Provider.Restart(ctx, machineID, providerID)
}

func (s *clusterClient) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	s.register()
	return s.Provider.Resolve(ctx, w)
}

func (s *clusterClient) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	s.register()
	return s.Provider.EnsureNetwork(ctx, n)
}

func (s *clusterClient) Prune(ctx context.Context, machineID, keep string) error {
	s.register()
	return s.Provider.Prune(ctx, machineID, keep)
}

func (s *clusterClient) Console(ctx context.Context, machineID, providerID string) (string, error) {
	s.register()
	return s.Provider.Console(ctx, machineID, providerID)
}

func (s *clusterClient) KeptDisks(ctx context.Context, slot string) ([]*provisionrv1.KeptDisk, error) {
	s.register()
	return provider.KeptDisks(ctx, s.Provider, slot)
}

func (s *clusterClient) GrowKeptDisk(ctx context.Context, id string, gib uint32) error {
	s.register()
	return s.Provider.(provider.DiskKeeper).GrowKeptDisk(ctx, id, gib)
}

func (s *clusterClient) DeleteKeptDisk(ctx context.Context, id string) error {
	s.register()
	return s.Provider.(provider.DiskKeeper).DeleteKeptDisk(ctx, id)
}

func (s *clusterClient) Capture(ctx context.Context, r provider.Capture) (*provisionrv1.BakedImage, error) {
	s.register()
	return s.Provider.(provider.Imager).Capture(ctx, r)
}

func (s *clusterClient) Images(ctx context.Context) ([]*provisionrv1.BakedImage, error) {
	s.register()
	return provider.Images(ctx, s.Provider)
}

func (s *clusterClient) DeleteImage(ctx context.Context, id string) error {
	s.register()
	return s.Provider.(provider.Imager).DeleteImage(ctx, id)
}

func (s *clusterClient) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	s.register()
	return s.groups.EnsureFirewall(ctx, f)
}

func (s *clusterClient) PlanFirewall(ctx context.Context, f provider.Firewall) (provider.FirewallPlan, error) {
	s.register()
	return s.groups.PlanFirewall(ctx, f)
}

func (s *clusterClient) Firewalls(ctx context.Context) ([]string, error) {
	s.register()
	return s.groups.Firewalls(ctx)
}

func (s *clusterClient) DeleteFirewall(ctx context.Context, pool string) error {
	s.register()
	return s.groups.DeleteFirewall(ctx, pool)
}

func TestUnreachableOwnerIsUnknown(t *testing.T) {
	o := newOwner(t)
	directory := o.leaderDirectory(t, &provider.Registry{})
	wantUnknown := func(name, what string, err error) {
		t.Helper()
		if err == nil || provider.KindOf(err) != provider.Unknown {
			t.Errorf("%s at %s: %v, want unknown", what, name, err)
		}
	}
	callAllMethods := func(name string) {
		p, err := directory.Provider(name)
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Launch(t.Context(), provider.LaunchRequest{Request: &provisionrv1.LaunchRequest{MachineId: "m-1"}})
		wantUnknown(name, "Launch", err)
		wantUnknown(name, "Terminate", p.Terminate(t.Context(), "m-1", ""))
		_, err = p.Console(t.Context(), "m-1", "")
		wantUnknown(name, "Console", err)
		_, err = p.EnsureNetwork(t.Context(), &provisionrv1.Network{})
		wantUnknown(name, "EnsureNetwork", err)
		_, err = p.Resolve(t.Context(), &provisionrv1.Wish{})
		wantUnknown(name, "Resolve", err)
		wantUnknown(name, "Prune", p.Prune(t.Context(), "m-1", "i-1"))
		groups, ok := p.(provider.FirewallGroups)
		if !ok {
			t.Fatalf("%s has no firewall groups", name)
		}
		wantUnknown(name, "EnsureFirewall", groups.EnsureFirewall(t.Context(), provider.Firewall{}))
		_, err = groups.PlanFirewall(t.Context(), provider.Firewall{})
		wantUnknown(name, "PlanFirewall", err)
		_, err = groups.Firewalls(t.Context())
		wantUnknown(name, "Firewalls", err)
		wantUnknown(name, "DeleteFirewall", groups.DeleteFirewall(t.Context(), "web"))
		_, err = provider.KeptDisks(t.Context(), p, "")
		wantUnknown(name, "KeptDisks", err)
		err = nil
		for _, e := range p.List(t.Context()) {
			err = e
		}
		wantUnknown(name, "List", err)
	}
	callAllMethods("lost")
	// The owner answers, but its provider is not up yet.
	callAllMethods("local")
	o.server.Stop()
	callAllMethods("local")
}

// failingProvider lists one instance and then fails. Its launches are rate-limited.
type failingProvider struct{ provider.Provider }

func (failingProvider) List(context.Context) iter.Seq2[provider.Instance, error] {
	return func(yield func(provider.Instance, error) bool) {
		if yield(provider.Instance{MachineID: "m-1", State: provider.Running}, nil) {
			yield(provider.Instance{}, errors.New("connection reset"))
		}
	}
}

func (failingProvider) Launch(context.Context, provider.LaunchRequest) (provider.Instance, error) {
	err := provider.Errorf(provider.RateLimited, "slow down")
	err.After = 7 * time.Second
	return provider.Instance{}, err
}

func TestErrorsKeepTheirKind(t *testing.T) {
	o := newOwner(t)
	o.registry.Set("local", failingProvider{})
	p, err := o.leaderDirectory(t, &provider.Registry{}).Provider("local")
	if err != nil {
		t.Fatal(err)
	}
	_, err = p.Launch(t.Context(), provider.LaunchRequest{})
	if provider.KindOf(err) != provider.RateLimited || provider.AfterOf(err) != 7*time.Second {
		t.Errorf("Launch: got %v (%s), want RateLimited with a delay of 7 s", err, provider.KindOf(err))
	}
	// If the remote provider does not support groups, the result must be an error. An empty list would claim that no groups exist.
	if _, err := p.(provider.FirewallGroups).Firewalls(t.Context()); provider.KindOf(err) != provider.Invalid {
		t.Errorf("the groups of a provider without any: got %v, want Invalid", err)
	}
	var last error
	n := 0
	for _, err := range p.List(t.Context()) {
		n++
		last = err
	}
	if n != 2 || provider.KindOf(last) != provider.Unknown {
		t.Errorf("a list that broke off gave %d results, the last with %v; want one instance and an Unknown error", n, last)
	}
}

func TestDirectoryPrefersThisMember(t *testing.T) {
	o := newOwner(t)
	var local provider.Registry
	var cloud providertest.Cloud
	own := cloud.Provider("a")
	local.Set("own", own)
	local.Set("anywhere", own)
	directory := o.leaderDirectory(t, &local)
	for _, name := range []string{"own", "anywhere"} {
		if p, err := directory.Provider(name); err != nil || p != own {
			t.Errorf("%s: got %v, %v; want the local provider", name, p, err)
		}
	}
	if _, err := directory.Provider("nowhere"); provider.KindOf(err) != provider.Unknown {
		t.Errorf("an unregistered provider: got %v, want Unknown", err)
	}
}
