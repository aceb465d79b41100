package clouds

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/memnet"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// When EC2 has capacity for only one of three machines, its real error code makes the other two fall back to Compute Engine.
func TestFallbackToAnotherCloud(t *testing.T) {
	ec2Credentials(t)
	starts := map[string]func(*testing.T, uint64) vendor{"aws": newAmazon, "gce": newGoogle(t)}
	vendors := map[string]vendor{}
	config := reconciletest.Config{
		Providers: map[string]provider.Provider{}, Tick: time.Second,
		Instances: func() []reconciletest.Instance {
			return toWorldInstances(append(vendors["aws"].instances(), vendors["gce"].instances()...))
		}, NoAgents: true,
	}
	for name := range starts {
		config.Objects = append(config.Objects, reconciletest.ProviderObject(name), reconciletest.NetworkObject(name, name, "", false))
	}
	reconciletest.Run(t, config, func(ctx context.Context, w *reconciletest.World) {
		for name, start := range starts {
			vendors[name] = start(t, 1)
			n := memnet.Serve(vendors[name])
			defer n.Close()
			p, err := vendors[name].provider(n.Client())
			if err != nil {
				t.Fatal(err)
			}
			config.Providers[name] = p
		}
		// Allow one instance in total, in any zone and of any type.
		vendors["aws"].(amazon).SetCapacity("", "", 1)
		go w.RunAgents(ctx)
		server := w.Start(ctx, nil)
		defer func() {
			server.Kill()
			<-server.Done()
		}()
		w.Pool(pool, 3, func(s *provisionrv1.PoolSpec) {
			s.Provider, s.Providers, s.ProviderPolicy = "", []string{"aws", "gce"}, "fallback"
		})
		took := w.Until("three are ready", w.PoolReady(pool, 3))
		if aws, gce := vendors["aws"].instances(), vendors["gce"].instances(); len(aws) != 1 || len(gce) != 2 || took > 10*time.Minute {
			t.Errorf("after %s aws has %v and gce %v, want one and two", took, aws, gce)
		}
	})
}
