package openstack

import (
	"testing"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"
)

func TestAFloatingIPIsThePublicAddress(t *testing.T) {
	server := &servers.Server{Addresses: map[string]any{"net": []any{
		map[string]any{"addr": "192.0.2.7", "OS-EXT-IPS:type": "floating"}, map[string]any{"addr": "10.0.0.7", "OS-EXT-IPS:type": "fixed"},
	}}}
	for _, port := range []*ports.Port{nil, {FixedIPs: []ports.IP{{IPAddress: "10.0.0.7"}}}} {
		if i := instanceOf("m-1", server, port); i.Address.String() != "10.0.0.7" || i.Public.String() != "192.0.2.7" {
			t.Errorf("got %s and %s, want 10.0.0.7 and 192.0.2.7", i.Address, i.Public)
		}
	}
}
