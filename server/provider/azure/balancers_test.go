package azure

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	"github.com/provisionr/provisionr/e2e/support/azuretest"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

var (
	balancerReadActions = []string{
		"Microsoft.Network/loadBalancers/backendAddressPools/read", "Microsoft.Network/loadBalancers/loadBalancingRules/read",
		"Microsoft.Network/loadBalancers/loadBalancingRules/health/action", "Microsoft.Network/locations/operationResults/read",
	}
	balancerWriteActions = []string{
		"Microsoft.Network/loadBalancers/backendAddressPools/write", "Microsoft.Network/virtualNetworks/joinLoadBalancer/action",
	}
	webPool = &provisionrv1.LoadBalancer{Name: "web/pool"}
)

func newCloudWithBalancer(t *testing.T) fakeCloud {
	w := newFakeCloud(t)
	launchActions := []string{
		"Microsoft.Compute/*", "Microsoft.Network/*/read", "Microsoft.Network/networkInterfaces/*", "Microsoft.Network/*/subnets/join/action",
	}
	w.Allow(slices.Concat(launchActions, balancerReadActions, balancerWriteActions)...)
	w.ChangeBalancer("web", func(*azuretest.Balancer) {})
	return w
}

// countServing returns how many entries of the load balancer "web" are not drained.
func (w fakeCloud) countServing() (n int) {
	w.ChangeBalancer("web", func(b *azuretest.Balancer) {
		for _, entry := range b.Pool.LoadBalancerBackendAddresses {
			if deref(entry.Properties.AdminState) != "Down" {
				n++
			}
		}
	})
	return n
}

func TestBalancerConformance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCloudWithBalancer(t)
		w.ChangeBalancer("unprobed", func(b *azuretest.Balancer) { b.Unprobed = true })
		w.ChangeBalancer("interfaces", func(b *azuretest.Balancer) {
			nic := armnetwork.LoadBalancerBackendAddressPropertiesFormat{NetworkInterfaceIPConfiguration: &armnetwork.SubResource{}}
			b.Pool.LoadBalancerBackendAddresses = []*armnetwork.LoadBalancerBackendAddress{{Name: new("theirs"), Properties: &nic}}
		})
		providertest.RunBalancer(t, providertest.Config{
			New:     func(t *testing.T, cluster string) provider.Provider { return w.open(t, cluster, goodToken) },
			Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{}},
		}, providertest.Balancer{
			Group: webPool, Serving: w.countServing, StaysToDrain: true,
			Unusable: map[string]*provisionrv1.LoadBalancer{
				"health probe": {Name: "unprobed/pool"}, "IP-based": {Name: "interfaces/pool"},
				"BALANCER/POOL": {Name: "web"}, "remove port": {Name: "web/pool", Port: 80},
			},
			Check: func(m *provisionrv1.BalancerTarget, healthy bool) {
				w.ChangeBalancer("web", func(b *azuretest.Balancer) {
					b.Reasons["http/"+m.GetProviderId()] = "Up_Probe_Success"
					b.Reasons["https/"+m.GetProviderId()] = map[bool]string{true: "Up_Probe_Success", false: "Down_Probe_TcpProbeTimeout"}[healthy]
				})
			},
		})
	})
}

func TestBalancerNamesMissingPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCloudWithBalancer(t)
		for i, action := range balancerReadActions {
			w.Allow(slices.Delete(slices.Clone(balancerReadActions), i, i+1)...)
			_, err := w.open(t, "c1", goodToken).Targets(t.Context(), webPool, nil)
			if provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), action) {
				t.Errorf("got %v, want %s named", err, action)
			}
		}
	})
}

func TestBalancerIsGoneWithItsResourceGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := newCloudWithBalancer(t).open(t, "c1", goodToken).Targets(t.Context(), &provisionrv1.LoadBalancer{Name: "gone/web/pool"}, nil)
		if !notFound(err) {
			t.Errorf("got %v, want NotFound", err)
		}
	})
}

// Another client adds an entry while ChangeTarget runs. The first call fails with the retryable kind Held, and the retry keeps both
// entries.
func TestBalancerKeepsEntryAddedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCloudWithBalancer(t)
		w.ChangeBalancer("web", func(b *azuretest.Balancer) {
			b.Pool.VirtualNetwork = &armnetwork.SubResource{ID: new(azuretest.Network)}
		})
		theirs := &armnetwork.LoadBalancerBackendAddress{
			Name: new("theirs"), Properties: &armnetwork.LoadBalancerBackendAddressPropertiesFormat{IPAddress: new("10.60.0.9")},
		}
		calls := 0
		defer w.gate.Controls().Watch(t, func() {
			if calls++; calls == 2 { // between reading and writing
				w.ChangeBalancer("web", func(b *azuretest.Balancer) {
					b.Pool.LoadBalancerBackendAddresses = append(b.Pool.LoadBalancerBackendAddresses, theirs)
				})
			}
		})()
		p, machine := w.open(t, "c1", goodToken), &provisionrv1.BalancerTarget{MachineId: "m-1", Address: "10.60.0.4"}
		for _, want := range []provider.ErrorKind{provider.Held, ""} {
			if err := p.ChangeTarget(t.Context(), webPool, machine, provisionrv1.TargetChange_TARGET_CHANGE_ADD); provider.KindOf(err) != want {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		if got := w.countServing(); got != 2 {
			t.Errorf("got %d entries, want 2", got)
		}
	})
}
