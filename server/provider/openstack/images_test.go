package openstack

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// TestImages runs the conformance suite's image cases against the in-memory fake.
func TestImages(t *testing.T) {
	c, skipped := newFakeCloud(), map[providertest.Case]string{}
	for _, other := range providertest.Cases() {
		if !slices.Contains(providertest.Images(), other) {
			skipped[other] = "covered by other tests"
		}
	}
	providertest.Run(t, providertest.Config{
		New: c.provider, Timeout: 10 * time.Second, Without: skipped,
		Network: &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: "lab", Generation: 1}, Spec: &provisionrv1.NetworkSpec{Cidr: "10.88.0.0/24", Managed: true},
		},
		Cloud: providertest.Controls{
			Fail: c.Fail, PowerOff: c.PowerOff, Stored: func() int { return len(c.Snapshots()) },
			LoseResponse: func(_ *testing.T, op providertest.Op) {
				methods := map[providertest.Op]string{providertest.CaptureOp: http.MethodPost, providertest.DeleteImageOp: http.MethodDelete}
				c.LoseResponse(methods[op])
			},
		},
	})
}

// A machine that is baked (captured as an image) uses the flavor with the smallest disk, so that the image fits every flavor of the
// pool. A flavor without a disk would boot from a volume, and is rejected.
func TestBakesOnTheSmallestDiskAndNeverOnAVolume(t *testing.T) {
	large, small := flavors.Flavor{Name: "large", Disk: 40}, flavors.Flavor{Name: "small", Disk: 20}
	pickForBaking := func(all ...flavors.Flavor) ([]driver.Type, error) {
		picked, _ := pickFlavors(all, nil, new(testImage("i", "i", 1)))
		return flavorsForBaking(picked)
	}
	if got, err := pickForBaking(large, small); err != nil || len(got) != 1 || got[0].Name != "small" {
		t.Errorf("got %v, %v; want the small flavor alone", got, err)
	}
	if _, err := pickForBaking(small, flavors.Flavor{Name: "diskless"}); provider.KindOf(err) != provider.Invalid {
		t.Errorf("got %v, want a refusal of the flavor without a disk", err)
	}
}
