package reconcile_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

// maintained is a provider that counts the calls of Maintain, which all fail.
type maintained struct {
	*sim.Provider
	calls *atomic.Int64
}

func (m maintained) Maintain(context.Context) error {
	m.calls.Add(1)
	return provider.Errorf(provider.Unauthorized, "denied")
}

func TestLeaderKeepsMaintainingAProvider(t *testing.T) {
	w, calls := &world{cloud: &providertest.Cloud{}}, &atomic.Int64{}
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"cloud": maintained{w.cloud.Provider(reconciletest.ClusterID), calls}}, Instances: w.instances,
	}, func(ctx context.Context, inner *reconciletest.World) {
		w.World = inner
		w.Start(ctx, nil)
		time.Sleep(time.Minute)
		if calls.Load() < 2 {
			t.Errorf("Maintain was called %d times in a minute, want several", calls.Load())
		}
	})
}
