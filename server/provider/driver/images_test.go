package driver

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// oneImage is a fake cloud with one image.
type oneImage struct {
	ImageAPI
	image   Image
	deleted bool
}

func (c *oneImage) List(context.Context, string) ([]Image, error) { return []Image{c.image}, nil }
func (c *oneImage) Get(context.Context, string) (Image, error)    { return c.image, nil }

func (c *oneImage) Delete(context.Context, Image) error {
	c.deleted = true
	return nil
}

// Safeguard: Only an image that is tagged as this cluster's is deleted.
func TestCaptureAndDeletionFollowTheImage(t *testing.T) {
	request := provider.Capture{MachineID: "b-1", Key: "abc"}
	for name, test := range map[string]struct {
		image                         Image
		cluster                       string
		wantCaptureErr, wantDeleteErr provider.ErrorKind
	}{
		"ready":             {Image{Ready: true}, "c1", "", ""},
		"being made":        {Image{Busy: true, Created: time.Now()}, "c1", provider.Held, provider.Held},
		"stuck":             {Image{Busy: true, Created: time.Now().Add(-stuckImageAge)}, "c1", provider.Held, ""},
		"failed":            {Image{}, "c1", provider.Invalid, ""},
		"another cluster's": {Image{Ready: true}, "c2", provider.Invalid, provider.Invalid},
		"another region's":  {Image{Ready: true, Elsewhere: true}, "c1", provider.Invalid, provider.Invalid},
	} {
		cloud := &oneImage{image: test.image}
		cloud.image.Name, cloud.image.Tags = provider.ImageName("b-1"), request.Tags(test.cluster)
		d := Imager{Cluster: "c1", Open: func(context.Context) (ImageAPI, error) { return cloud, nil }}
		if _, err := d.Capture(t.Context(), request); provider.KindOf(err) != test.wantCaptureErr {
			t.Errorf("%s: Capture returned %v, want %q", name, err, test.wantCaptureErr)
		}
		if err := d.DeleteImage(t.Context(), "i"); provider.KindOf(err) != test.wantDeleteErr || cloud.deleted != (err == nil) {
			t.Errorf("%s: DeleteImage returned %v, want %q; deleted: %t", name, err, test.wantDeleteErr, cloud.deleted)
		}
	}
}
