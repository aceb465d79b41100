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
	c, cloud := withGroups(t, poolAt("web", 1, "amazon"))
	api := provisionrv1.NewRolloutServiceClient(c.as(operator))
	adopt := func(id string) (string, error) {
		r, err := api.AdoptImage(t.Context(), &provisionrv1.AdoptImageRequest{Pool: "web", Id: id})
		return r.GetMessage(), errs.FromRPC(err)
	}
	growsWith := func(image string, newer int) {
		t.Helper()
		if got := c.changes(poolAt("web", 2, "amazon"))[0]; !slices.Contains(got.Provider, "image: "+image) || len(containing(got.Outlook, "newer image, july")) != newer {
			t.Errorf("the plan is %v, want image %s and %d newer ones", got, image, newer)
		}
		if got := c.changes(poolAt("web", 1, "amazon"))[0]; len(containing(got.Outlook, "newer image, july")) != newer {
			t.Errorf("the unchanged pool's plan is %v, want %d newer images", got, newer)
		}
	}
	cloud.SetBuilds("debian-12-amd64", "june", "july")
	_, err := adopt("june")
	c.ok(err)
	growsWith("june", 1)

	if message, err := adopt(""); err != nil || !strings.HasSuffix(message, "provisionr rollout image web --id june") {
		t.Errorf("got %q, %v; want the way back", message, err)
	}
	growsWith("july", 0)
	if _, err := adopt("august"); !errs.Is(err, errs.Invalid) {
		t.Errorf("an unknown image: %v, want it invalid", err)
	}
	if generation := c.store.Read().Pool("web").GetMetadata().GetGeneration(); generation != 1 {
		t.Errorf("the pool is at generation %d, want 1", generation)
	}

	cloud.SetBuilds("debian-12-amd64", "august")
	if got := c.changes(poolAt("web", 2, "amazon"))[0]; len(containing(got.Warnings, "july can no longer be used")) != 1 || len(got.Errors) > 0 {
		t.Errorf("the plan is %v, want a warning that the pinned image is gone", got)
	}
}
