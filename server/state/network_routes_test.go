package state

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A host routes between new networks by default. A network that predates this feature stays isolated until its spec sets routedTo.
func TestOlderNetworksStayIsolatedUntilRoutedToIsSet(t *testing.T) {
	network := func(routes bool, routedTo ...string) *provisionrv1.Network {
		return &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Provider: "vms", RoutedTo: routedTo}, HostRoutes: routes}
	}
	for _, c := range []struct {
		name            string
		level           uint32
		present, wanted *provisionrv1.Network
		want            bool
	}{
		{"new network", LevelPaths, nil, network(false), true},
		{"new network below the feature level", LevelPaths - 1, nil, network(false), false},
		{"isolated network", LevelPaths, network(false), network(false), false},
		{"isolated network that gains routedTo", LevelPaths, network(false), network(false, "other"), true},
		{"routed network that is applied again", LevelPaths, network(true), network(false), true},
	} {
		tx := New().Begin()
		tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: c.level})
		tx.Put(&provisionrv1.Provider{
			Metadata: &provisionrv1.Metadata{Name: "vms"},
			Spec:     &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Qemu{Qemu: &provisionrv1.QemuProvider{}}},
		})
		if got := tx.HostRoutes(c.present, c.wanted); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
