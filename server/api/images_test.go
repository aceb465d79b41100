package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: Pinning a newer image starts no new generation of the pool, and names the way back.
func TestImageIsAdoptedOnRequest(t *testing.T) {
	c, cloud := newClusterWithFirewallGroups(t, poolAt("web", 1, "amazon"))
	api := provisionrv1.NewRolloutServiceClient(c.dialAs(operator))
	adopt := func(id string) (string, error) {
		r, err := api.AdoptImage(t.Context(), &provisionrv1.AdoptImageRequest{Pool: "web", Id: id})
		return r.GetMessage(), errs.FromRPC(err)
	}
	// wantPlannedImage checks the image that new machines would get, and how many notices of the newer image "july" the plans contain.
	wantPlannedImage := func(image string, newer int) {
		t.Helper()
		if got := c.planChanges(poolAt("web", 2, "amazon"))[0]; !slices.Contains(got.Provider, "image: "+image) ||
			len(containing(got.Outlook, "newer image, july")) != newer {
			t.Errorf("the plan is %v, want image %s and %d newer ones", got, image, newer)
		}
		if got := c.planChanges(poolAt("web", 1, "amazon"))[0]; len(containing(got.Outlook, "newer image, july")) != newer {
			t.Errorf("the unchanged pool's plan is %v, want %d newer images", got, newer)
		}
	}
	// Pin the older of two images by its ID.
	cloud.SetBuilds("debian-12-amd64", "june", "july")
	_, err := adopt("june")
	c.must(err)
	wantPlannedImage("june", 1)

	// Without an ID, the newest image is pinned.
	if message, err := adopt(""); err != nil || !strings.HasSuffix(message, "provisionr rollout image web --id june") {
		t.Errorf("got %q, %v; want the command that restores the previous image", message, err)
	}
	wantPlannedImage("july", 0)
	if _, err := adopt("august"); !errs.Is(err, errs.Invalid) {
		t.Errorf("an unknown image: %v, want it invalid", err)
	}
	if generation := c.store.Read().Pool("web").GetMetadata().GetGeneration(); generation != 1 {
		t.Errorf("the pool is at generation %d, want 1", generation)
	}

	// The cloud withdraws the pinned image.
	cloud.SetBuilds("debian-12-amd64", "august")
	if got := c.planChanges(poolAt("web", 2, "amazon"))[0]; len(containing(got.Warnings, "july can no longer be used")) != 1 || len(got.Errors) > 0 {
		t.Errorf("the plan is %v, want a warning that the pinned image is gone", got)
	}
}
