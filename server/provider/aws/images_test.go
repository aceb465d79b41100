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

// launchAndPowerOff launches a machine, powers it off, and returns the request to capture an image from it.
func launchAndPowerOff(t *testing.T, c *fakeEC2, p *Provider) provider.Capture {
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

// captureAndDeleteImage creates an AMI from a new machine and deletes it. It expects a fake EC2 without delays, where the first Capture
// returns Held (retry later) and the second returns the image.
func captureAndDeleteImage(t *testing.T, c *fakeEC2, p *Provider) error {
	request := launchAndPowerOff(t, c, p)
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
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "bake"))
	c.Deny("DeleteSnapshot", true)
	p := c.provider(t, "c1", nil)
	if err := captureAndDeleteImage(t, c, p); provider.KindOf(err) != provider.Unauthorized {
		t.Fatalf("got %v, want a refusal to delete the snapshot", err)
	}
	c.Deny("DeleteSnapshot", false)
	left, err := p.Images(t.Context())
	if err != nil || len(left) != 1 {
		t.Fatalf("Images = %v, %v; want only the snapshot", left, err)
	}
	if !strings.HasPrefix(left[0].GetId(), "snap-") || left[0].GetReady() || left[0].GetMachine() != "b-1" {
		t.Fatalf("got %v, want a snapshot of machine b-1 that is not ready", left[0])
	}
	if err := c.provider(t, "c2", nil).DeleteImage(t.Context(), left[0].GetId()); provider.KindOf(err) != provider.Invalid {
		t.Errorf("another cluster's deletion: got %v, want Invalid", err)
	}
	if err := p.DeleteImage(t.Context(), left[0].GetId()); err != nil || len(c.Stored()) > 0 {
		t.Errorf("DeleteImage = %v, and %v is left; want nothing left", err, c.Stored())
	}
}

func TestFailedImageIsInvalidAndListed(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "bake"))
	c.FailImages(true)
	p := c.provider(t, "c1", nil)
	if err := captureAndDeleteImage(t, c, p); provider.KindOf(err) != provider.Invalid {
		t.Errorf("got %v, want Invalid", err)
	}
	if left, err := p.Images(t.Context()); err != nil || len(left) != 1 || left[0].GetReady() {
		t.Errorf("got %v, %v; want one image that is not ready", left, err)
	}
}

// TestCheckOfAPoolThatBakes checks that, for a pool that builds (bakes) its own images, Check reports exactly the image actions that
// the policy lacks.
func TestCheckOfAPoolThatBakes(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	allowProbedActions(t, c)
	p := c.provider(t, "c1", nil)
	launchAndPowerOff(t, c, p)
	got := newCheckFunc(t, c, p, &provisionrv1.Wish{Bakes: true})().subjects(provider.Permission, outcomeMissing)
	want := slices.DeleteFunc(ec2test.Documented(t, "bake"), func(a string) bool { return slices.Contains(ec2test.Documented(t), a) })
	slices.Sort(got)
	if slices.Sort(want); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("missing permissions = %q, want %q", got, want)
	}
}

// TestImagesWhileReadsLag runs the conformance suite's ImageFaults case against fake EC2 servers whose responses may be stale.
func TestImagesWhileReadsLag(t *testing.T) {
	for seed := range uint64(3) {
		providertest.RunVirtual(t, func(t *testing.T) providertest.Config {
			fake := startInMemoryEC2(t, ec2test.Config{Seed: seed, Lag: 300 * time.Millisecond, BootTime: time.Second, ShortPages: true})
			c := suiteConfig(t, fake)
			for _, other := range providertest.Cases() {
				if other != providertest.ImageFaults {
					c.Without[other] = "it expects that what was listed once stays listed"
				}
			}
			return c
		})
	}
}
