package providertest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// without is what a cloud cannot be put to that asks nobody who they are.
func without() map[providertest.Case]string {
	const none = "a simulated cloud has no credentials"
	return map[providertest.Case]string{providertest.MissingCredentials: none, providertest.RefusedCredentials: none}
}

func suite(cloud *providertest.Cloud) providertest.Config {
	return providertest.Config{
		Name:  "sim",
		New:   func(_ *testing.T, cluster string) provider.Provider { return cloud.Provider(cluster) },
		Typos: providertest.SimTypos(), Cloud: providertest.SimControls(cloud), Without: without(),
	}
}

func TestCloudConforms(t *testing.T) {
	providertest.RunVirtual(t, func(*testing.T) providertest.Config { return suite(&providertest.Cloud{}) })
}

// TestSlowCloudConforms cuts calls off in their middle, which an instant cloud never lets happen, lists late and in pages,
// and assigns the addresses itself.
func TestSlowCloudConforms(t *testing.T) {
	providertest.RunVirtual(t, func(*testing.T) providertest.Config {
		cloud := providertest.Cloud{Latency: 8 * time.Millisecond, Lag: 60 * time.Millisecond}
		cloud.Capabilities.ListPage = 100
		c := suite(&cloud)
		c.Network = &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: "cloud", Generation: 1}, Spec: &provisionrv1.NetworkSpec{Provider: "sim"},
		}
		return c
	})
}

func TestFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cloud providertest.Cloud
		cloud.SetFault(func(op, _ string) error {
			if op == "lost-launch" {
				return provider.Errorf(provider.Unknown, "lost")
			}
			return nil
		})
		p := cloud.Provider("a")
		request := provider.LaunchRequest{Request: &provisionrv1.LaunchRequest{MachineId: "m-1"}}
		if _, err := p.Launch(t.Context(), request); provider.KindOf(err) != provider.Unknown || len(cloud.Instances()) != 1 {
			t.Errorf("a lost response gave %v and %d instances", err, len(cloud.Instances()))
		}
	})
}
