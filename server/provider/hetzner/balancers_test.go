package hetzner

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/e2e/support/hetznertest"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestBalancerConformance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCloud(t)
		var web *hetznertest.Balancer
		c.Do(func(p *project) {
			web = p.AddBalancer("web")
			p.AddBalancer("public").PrivateNet = nil
			p.Networks[0].Routes = []schema.NetworkRoute{{Destination: "0.0.0.0/0", Gateway: "10.0.0.2"}}
		})
		providertest.RunBalancer(t, providertest.Config{
			New:     func(t *testing.T, cluster string) provider.Provider { return c.open(t, cluster, hetznertest.Token) },
			Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{}}, Timeout: 3 * time.Minute,
		}, providertest.Balancer{
			Group:    &provisionrv1.LoadBalancer{Name: "web"},
			Unusable: map[string]*provisionrv1.LoadBalancer{"attach-to-network": {Name: "public"}, "remove port": {Name: "web", Port: 80}},
			Serving: func() (n int) {
				c.Do(func(*project) { n = len(web.Targets) })
				return n
			},
			Check: func(m *provisionrv1.BalancerTarget, healthy bool) {
				id, _ := strconv.ParseInt(m.GetProviderId(), 10, 64)
				results := map[int]string{80: "healthy", 443: map[bool]string{true: "healthy", false: "unhealthy"}[healthy]}
				c.Do(func(*project) { web.Health[id] = results })
			},
		})
	})
}

// A machine that a load balancer targets by label selector could not be removed from it, so Targets rejects that setup.
func TestBalancerThatSelectsAMachineIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCloud(t)
		c.Do(func(p *project) {
			p.AddBalancer("web").Targets = []schema.LoadBalancerTarget{{
				Type: "label_selector", LabelSelector: &schema.LoadBalancerTargetLabelSelector{Selector: "role=web"},
				Targets: []schema.LoadBalancerTarget{{Type: "server", Server: &schema.LoadBalancerTargetServer{ID: 7}}},
			}}
		})
		machines := []*provisionrv1.BalancerTarget{{MachineId: "m-1", ProviderId: "7"}}
		_, err := c.open(t, "c1", hetznertest.Token).Targets(t.Context(), &provisionrv1.LoadBalancer{Name: "web"}, machines)
		if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "role=web") {
			t.Errorf("got %v, want a refusal that names the selector", err)
		}
	})
}

// Of two concurrent changes to a load balancer, one succeeds and the other fails with the retryable kind Held.
func TestBusyBalancerReturnsRetryableError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCloud(t)
		c.Do(func(p *project) {
			p.AddBalancer("web").Targets = []schema.LoadBalancerTarget{{Type: "server", Server: &schema.LoadBalancerTargetServer{ID: 7}}}
		})
		p := c.open(t, "c1", hetznertest.Token)
		results := make(chan error)
		group := &provisionrv1.LoadBalancer{Name: "web"}
		machine := &provisionrv1.BalancerTarget{ProviderId: "7"}
		for range 2 {
			go func() {
				results <- p.ChangeTarget(t.Context(), group, machine, provisionrv1.TargetChange_TARGET_CHANGE_DRAIN)
			}()
		}
		if refused, done := <-results, <-results; provider.KindOf(refused) != provider.Held || done != nil {
			t.Errorf("got %v and %v, want a Held error and nil", refused, done)
		}
	})
}
