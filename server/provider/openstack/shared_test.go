package openstack

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestNetworkOfAnotherProject launches where Neutron's policy lets nobody but the network's owner choose addresses.
func TestNetworkOfAnotherProject(t *testing.T) {
	// At restriction 1 the project cannot choose addresses, and at 2 it cannot choose subnets either.
	for _, restriction := range []int{1, 2} {
		c := newFakeCloud()
		c.Foreign = restriction
		p := c.provider(t, "c1").(*Provider)
		first, again := launch(t, p, requestWithDisks("m-1")), launch(t, p, requestWithDisks("m-1"))
		if first.ProviderID != again.ProviderID || len(c.Ports) != 1 || len(c.Servers) != 1 {
			t.Errorf("%+v, then %+v: %d ports, %d servers; want the same server and one port", first, again, len(c.Ports), len(c.Servers))
		}
		terminate(t, p, "m-1")
		// An older port of the machine means that another launch came first, so claimShared must delete its own port and give up.
		olderPort := object{
			"id": "port-0000", "name": portPrefix + "m-2", "description": p.clusterDescription(), "device_id": "", "device_owner": "",
		}
		s, err := p.open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.Ports["port-0000"] = olderPort
		if _, err := s.claimShared(t.Context(), requestWithDisks("m-2").Request); provider.KindOf(err) != provider.Unknown || len(c.Ports) != 1 {
			t.Errorf("got %d ports and %v, want only the older port and an Unknown error", len(c.Ports), err)
		}
		// Provisionr cannot assign addresses in such a network.
		managed := &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: "lan"}, Spec: &provisionrv1.NetworkSpec{Cidr: "10.88.0.0/24", Managed: true},
		}
		_, err = p.EnsureNetwork(t.Context(), managed)
		if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "remove managed from Network lan") {
			t.Errorf("got %v, want Invalid with the advice to remove managed", err)
		}
	}
}
