package aws

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestSubnetOfEachZone: machines with a public address are where such addresses lead somewhere, the others where there is another way out.
func TestSubnetOfEachZone(t *testing.T) {
	p := startCloud(t, ec2test.Config{}).provider(t, "c1", nil)
	n := network{subnets: []subnet{
		{id: "public-b", zone: "b", public: true, free: 10}, {id: "private-b", zone: "b", free: 200, ipv6: true},
		{id: "private-a", zone: "a", free: 100}, {id: "public-a", zone: "a", public: true, free: 200, isDefault: true},
	}}
	for want, placement := range map[string]*provisionrv1.Placement{
		"public-a public-b":   {PublicAddress: true},
		"private-a private-b": {},
		"private-b":           {PublicAddress: true, Ipv6: true},
	} {
		places, _, err := connect(t, p).places(t.Context(), n, placement, 1)
		var ids []string
		for _, at := range places {
			ids = append(ids, at.subnet)
		}
		if got := strings.Join(ids, " "); err != nil || got != want {
			t.Errorf("%v: %s, %v; want %s", placement, got, err, want)
		}
	}
}
