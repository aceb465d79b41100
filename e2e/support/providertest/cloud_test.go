package providertest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// excludedCases returns the cases that do not apply to the simulated cloud.
func excludedCases() map[providertest.Case]string {
	const none = "a simulated cloud has no credentials"
	return map[providertest.Case]string{providertest.MissingCredentials: none, providertest.RefusedCredentials: none}
}

func simConfig(cloud *providertest.Cloud) providertest.Config {
	return providertest.Config{
		Name:  "sim",
		New:   func(_ *testing.T, cluster string) provider.Provider { return cloud.Provider(cluster) },
		Typos: providertest.SimTypos(), Cloud: providertest.SimControls(cloud), Without: excludedCases(),
	}
}

func TestCloudConforms(t *testing.T) {
	providertest.RunVirtual(t, func(*testing.T) providertest.Config { return simConfig(&providertest.Cloud{}) })
}

// TestSlowCloudConforms runs the suite against a more realistic cloud. Its latency lets calls be interrupted halfway, its lists are
// stale and paged, and it assigns the addresses itself.
func TestSlowCloudConforms(t *testing.T) {
	providertest.RunVirtual(t, func(*testing.T) providertest.Config {
		cloud := providertest.Cloud{Latency: 8 * time.Millisecond, Lag: 60 * time.Millisecond}
		cloud.Capabilities.ListPage = 100
		c := simConfig(&cloud)
		c.Network = &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: "cloud", Generation: 1}, Spec: &provisionrv1.NetworkSpec{Provider: "sim"},
		}
		return c
	})
}

// A launch whose response is lost returns an error of the kind Unknown, but creates the instance.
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
			t.Errorf("a lost response gave %v and %d instances, want an Unknown error and 1 instance", err, len(cloud.Instances()))
		}
	})
}
