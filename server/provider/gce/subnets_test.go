package gce

import (
	"testing"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestReservedAddressesExcludeIPv6OnlySubnets(t *testing.T) {
	n := &network{subnets: []*compute.Subnetwork{{StackType: "IPV6_ONLY"}, {StackType: "IPV4_ONLY"}}}
	w := &provisionrv1.Wish{Placement: &provisionrv1.Placement{PublicAddresses: []string{"192.0.2.7"}}}
	if got := usableSubnets(n, w); len(got) != 1 || ipv6Only(got[0]) {
		t.Errorf("usable subnetworks = %v, want only the IPv4 subnetwork", got)
	}
}
