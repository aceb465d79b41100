package hetzner

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/e2e/support/hetznertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A machine that is baked (captured as an image) must use the pool's type with the smallest root disk, so that the image fits all of
// its types.
func TestBakesOnTheSmallestDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		offer, err := newFakeCloud(t).open(t, "c1", hetznertest.Token).Resolve(t.Context(), &provisionrv1.Wish{
			Os:       &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
			Hardware: &provisionrv1.Hardware{Types: []string{"cx33", "cx23"}}, Bakes: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range offer.GetChoices() {
			if c.GetType() != "cx23" {
				t.Errorf("got %s, whose snapshot would not fit cx23", c.GetType())
			}
		}
	})
}

// A machine that is captured as an image must not persist its network settings, because the image may boot in another network.
func TestBakingMachineKeepsItsRouteOutOfTheImage(t *testing.T) {
	script := firstBootScript(&provisionrv1.LaunchRequest{
		ForImage: true, Choice: &provisionrv1.Choice{Extra: map[string]string{extraGateway: "10.0.0.1"}},
	}, nil)
	if !strings.Contains(script, "default via 10.0.0.1") || !strings.Contains(script, resolvers[0]) || strings.Contains(script, ">/etc/") {
		t.Errorf("want a route and resolvers that are not written to /etc, got:\n%s", script)
	}
}
