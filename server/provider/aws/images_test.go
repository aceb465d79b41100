package aws

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// poweredOff launches a machine for an image, and powers it off.
func poweredOff(t *testing.T, c *cloud, p *Provider) provider.Capture {
	t.Helper()
	request := requestFor(t, p, "b-1", &provisionrv1.Wish{Bakes: true})
	request.Request.ForImage = true
	made, err := p.Launch(t.Context(), request)
	if err == nil {
		err = c.PowerOff(made.ProviderID)
	}
	if err != nil {
		t.Fatal(err)
	}
	return provider.Capture{MachineID: "b-1", ProviderID: made.ProviderID, Key: "abc"}
}

// bake makes and deletes an image on a server without delays.
func bake(t *testing.T, c *cloud, p *Provider) error {
	request := poweredOff(t, c, p)
	if _, err := p.Capture(t.Context(), request); provider.KindOf(err) != provider.Held {
		return err
	}
	image, err := p.Capture(t.Context(), request)
	if err != nil {
		return err
	}
	return p.DeleteImage(t.Context(), image.GetId())
}

func TestSnapshotThatLostItsImageIsListedAndDeleted(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "bake"))
	c.Deny("DeleteSnapshot", true)
	p := c.provider(t, "c1", nil)
	if err := bake(t, c, p); provider.KindOf(err) != provider.Unauthorized {
		t.Fatalf("got %v, want a refusal to delete the snapshot", err)
	}
	c.Deny("DeleteSnapshot", false)
	left, err := p.Images(t.Context())
	if err != nil || len(left) != 1 || !strings.HasPrefix(left[0].GetId(), "snap-") || left[0].GetReady() || left[0].GetMachine() != "b-1" {
		t.Fatalf("got %v, %v; want the snapshot alone", left, err)
	}
	if err := c.provider(t, "c2", nil).DeleteImage(t.Context(), left[0].GetId()); provider.KindOf(err) != provider.Invalid {
		t.Errorf("another cluster's deletion: got %v, want Invalid", err)
	}
	if err := p.DeleteImage(t.Context(), left[0].GetId()); err != nil || len(c.Stored()) > 0 {
		t.Errorf("got %v, and %v is left", err, c.Stored())
	}
}

func TestFailedImageIsInvalidAndListed(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "bake"))
	c.FailImages(true)
	p := c.provider(t, "c1", nil)
	if err := bake(t, c, p); provider.KindOf(err) != provider.Invalid {
		t.Errorf("got %v, want Invalid", err)
	}
	if left, err := p.Images(t.Context()); err != nil || len(left) != 1 || left[0].GetReady() {
		t.Errorf("got %v, %v; want one image that is not ready", left, err)
	}
}

func TestCheckOfAPoolThatBakes(t *testing.T) {
	c := startCloud(t, ec2test.Config{})
	probed(t, c)
	p := c.provider(t, "c1", nil)
	poweredOff(t, c, p)
	got := checker(t, c, p, &provisionrv1.Wish{Bakes: true})().with(provider.Permission, lacking)
	want := slices.DeleteFunc(ec2test.Documented(t, "bake"), func(a string) bool { return slices.Contains(ec2test.Documented(t), a) })
	slices.Sort(got)
	if slices.Sort(want); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("missing are %q, want %q", got, want)
	}
}

// TestImagesWhileReadsLag runs the suite's cases about images on servers whose every answer may be seconds old.
func TestImagesWhileReadsLag(t *testing.T) {
	for seed := range uint64(3) {
		providertest.RunVirtual(t, func(t *testing.T) providertest.Config {
			c := suite(t, startVirtualCloud(t, ec2test.Config{Seed: seed, Lag: 300 * time.Millisecond, BootTime: time.Second, ShortPages: true}))
			for _, other := range providertest.Cases() {
				if other != providertest.ImageFaults {
					c.Without[other] = "it expects that what was listed once stays listed"
				}
			}
			return c
		})
	}
}
