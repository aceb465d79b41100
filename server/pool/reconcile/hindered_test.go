package reconcile_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// failingProvider wraps a provider so that Resolve or EnsureNetwork returns a fixed error.
type failingProvider struct {
	provider.Provider
	resolve, ensure error
}

func (s failingProvider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	if s.resolve != nil {
		return nil, s.resolve
	}
	return s.Provider.Resolve(ctx, w)
}

func (s failingProvider) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	if s.ensure != nil {
		return nil, s.ensure
	}
	return s.Provider.EnsureNetwork(ctx, n)
}

// Whatever blocks a launch appears in the pool's status, and is not committed again on every retry.
func TestBlockedLaunchShowsInStatus(t *testing.T) {
	loopback := func(c *reconcile.Config) {
		c.Seed = func(*state.Snapshot, *provisionrv1.Network) (*provisionrv1.Seed, error) {
			seed := reconciletest.Seed()
			seed.ApiEndpoints, seed.AgentEndpoints = []string{"127.0.0.1:7443"}, []string{"[::1]:7444", "localhost:7444"}
			return seed, nil
		}
	}
	for name, test := range map[string]struct {
		fails failingProvider
		loop  func(*reconcile.Config)
		want  string
	}{
		"the network": {failingProvider{ensure: provider.Errorf(provider.Invalid, "there is no network lan")}, nil, "network local cannot be used: there is no network lan"},
		"the offer": {failingProvider{resolve: provider.Errorf(provider.Unknown, "cannot list images")}, nil,
			"cannot get an offer from the provider: cannot list images"},
		"the way to a server": {failingProvider{}, loopback, "could never join: the servers would be 127.0.0.1:7443 to them"},
	} {
		t.Run(name, func(t *testing.T) {
			test.fails.Provider = (&providertest.Cloud{Latency: 20 * time.Millisecond}).Provider(reconciletest.ClusterID)
			reconciletest.Run(t, reconciletest.Config{Providers: map[string]provider.Provider{"local": test.fails}, Loop: test.loop}, func(ctx context.Context, w *reconciletest.World) {
				w.Start(ctx, nil)
				w.Pool("web", 1)
				w.Until("the pool says why", func(s *state.Snapshot) bool {
					return strings.Contains(poolview.Of(s, s.Pool("web")).Status().GetMessage(), test.want)
				})
				before := w.Read().Version().GetIndex()
				time.Sleep(5 * time.Minute)
				if n := w.Read().Version().GetIndex() - before; n > 2 {
					t.Errorf("%d further commands were committed, want at most 2", n)
				}
			})
		})
	}
}

// A rejected launch cannot have created an instance, so the machine is replaced without waiting for the provider's lists to settle.
func TestRefusedAtOnce(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.Capabilities.SettleWindow = 10 * time.Minute
		refused := 0
		w.cloud.SetFault(func(op, _ string) error {
			if op == "launch" && refused == 0 {
				refused++
				return provider.Errorf(provider.Invalid, "no such group")
			}
			return nil
		})
		w.Start(ctx, nil)
		w.Pool("web", 1)
		if took := w.Until("it is ready", w.Ready("web", 1)); took > 3*time.Minute {
			t.Errorf("the slot had its next machine after %s, want at most 3m", took)
		}
	})
}
