package state

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// A host routes between new networks by default. A network that predates this feature stays isolated until its spec sets routedTo.
func TestOlderNetworksStayIsolatedUntilRoutedToIsSet(t *testing.T) {
	network := func(routes bool, routedTo ...string) *provisionrv1.Network {
		return &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Provider: "vms", RoutedTo: routedTo}, HostRoutes: routes}
	}
	const isolated, routed = false, true
	for _, c := range []struct {
		name            string
		level           uint32                // the cluster's feature level
		present, wanted *provisionrv1.Network // the stored network, if any, and the network being applied
		want            bool
	}{
		{name: "new network", level: LevelSafeDefaults, wanted: network(isolated), want: routed},
		{name: "new network below the feature level", level: uint32(replay.HostsDoNotRoute) - 1, wanted: network(isolated), want: isolated},
		{name: "isolated network", level: LevelSafeDefaults, present: network(isolated), wanted: network(isolated), want: isolated},
		{name: "isolated network gains routedTo", level: LevelSafeDefaults, present: network(isolated), wanted: network(isolated, "other"), want: routed},
		{name: "routed network is applied again", level: LevelSafeDefaults, present: network(routed), wanted: network(isolated), want: routed},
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
