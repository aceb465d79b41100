package driver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// stuckImageAge is the age at which an image that is still being made may be deleted. OpenStack Nova leaves an image in that state
// forever if its host fails.
const stuckImageAge = time.Hour

// ErrNotOff is the result of [ImageAPI.Begin] for a machine that runs or is not listed.
var ErrNotOff = errors.New("the machine has not powered off")

// Image is an image as a cloud describes it, whoever made it.
type Image struct {
	ID, Name string
	Tags     map[string]string
	// Elsewhere marks an image in another region or project.
	Elsewhere bool
	Created   time.Time
	Bytes     int64
	// Ready images can boot, and Busy images are still being made. An image that is neither will never boot, and Status says why.
	Ready, Busy bool
	Status      string
}

// ImageAPI is a cloud that makes images of machines.
type ImageAPI interface {
	// List returns the image of the given machine, or all of the cluster's images if machineID is "". It may include other images.
	// However, it may include someone else's image with the same name as the machine's image only if the cloud's image names are
	// unique.
	List(ctx context.Context, machineID string) ([]Image, error)
	// Get returns NotFound for an absent image, and the zero Image for an ID that no baked image can have.
	Get(ctx context.Context, id string) (Image, error)
	// Begin starts making a machine's image, or takes one preparatory step. It may be called repeatedly. It returns the image if the
	// image is ready at once.
	Begin(ctx context.Context, request provider.Capture) (Image, error)
	// Delete deletes an image that Get has returned. It returns Held while machines depend on it, and may return NotFound.
	Delete(ctx context.Context, image Image) error
}

// Imager implements [provider.Imager], which makes bootable ("baked") images of machines, on top of a cloud's [ImageAPI].
type Imager struct {
	// Open returns the API client for one operation. Required.
	Open func(context.Context) (ImageAPI, error)
	// Cluster is the cluster ID that the images are tagged with. It is empty for a store that contains only this cluster's images.
	Cluster string
	// Poll is the retry delay that callers get while an image is unfinished. Required.
	Poll time.Duration
	// Cache is cleared when an image becomes ready or is deleted. Optional.
	Cache *provider.Cache

	capturing provider.Locks
}

// Own converts the image to a BakedImage if the cluster made it in this region and project. Otherwise it returns nil.
func (i Image) Own(cluster string) *provisionrv1.BakedImage {
	own := provider.OwnImage(cluster, i.Name, func(key string) string { return i.Tags[key] })
	if own == nil || i.Elsewhere {
		return nil
	}
	own.Id = i.ID
	own.Ready = i.Ready
	own.SizeGib = uint32((i.Bytes + 1<<30 - 1) >> 30) // rounded up
	if !i.Created.IsZero() {
		own.Created = timestamppb.New(i.Created)
	}
	return own
}

func (d *Imager) clearCache() {
	if d.Cache != nil {
		d.Cache.Clear()
	}
}

// list opens the API and returns the images oldest first, so that all callers pick the same image if two have the same name.
func (d *Imager) list(ctx context.Context, machineID string) (ImageAPI, []Image, error) {
	api, err := d.Open(ctx)
	if err != nil {
		return nil, nil, err
	}
	all, err := api.List(ctx, machineID)
	slices.SortFunc(all, func(a, b Image) int { return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID)) })
	return api, slices.CompactFunc(all, func(a, b Image) bool { return a.ID == b.ID }), provider.Uncertain(err)
}

// Capture implements provider.Imager.
func (d *Imager) Capture(ctx context.Context, request provider.Capture) (*provisionrv1.BakedImage, error) {
	if request.MachineID == "" {
		return nil, provider.Errorf(provider.Invalid, "cannot make an image: no machine is named")
	}
	unlock, err := d.capturing.Lock(ctx, request.MachineID)
	if err != nil {
		return nil, err
	}
	defer unlock()
	api, all, err := d.list(ctx, request.MachineID)
	if err != nil {
		return nil, err
	}
	var image Image
	name := provider.ImageName(request.MachineID)
	switch at := slices.IndexFunc(all, func(i Image) bool { return i.Name == name }); {
	case at < 0:
		image, err = api.Begin(ctx, request)
	case all[at].Own(d.Cluster) == nil:
		err = provider.Errorf(provider.Invalid, "there is an image %s that this cluster did not make", name)
	case all[at].Ready, all[at].Busy:
		image = all[at]
	default:
		err = provider.Errorf(provider.Invalid, "image %s has failed: %s", name, all[at].Status)
	}
	switch {
	case errors.Is(err, ErrNotOff):
		return nil, provider.Unfinished(d.Poll, "machine %s has not powered off", request.MachineID)
	case err != nil:
		return nil, err
	case !image.Ready:
		return nil, provider.Unfinished(d.Poll, "image %s is being made", name)
	}
	d.clearCache()
	return image.Own(d.Cluster), nil
}

// Images implements provider.Imager.
func (d *Imager) Images(ctx context.Context) (all []*provisionrv1.BakedImage, _ error) {
	_, found, err := d.list(ctx, "")
	for _, i := range found {
		if own := i.Own(d.Cluster); own != nil {
			all = append(all, own)
		}
	}
	return all, err
}

// DeleteImage implements provider.Imager.
func (d *Imager) DeleteImage(ctx context.Context, id string) error {
	api, err := d.Open(ctx)
	if err != nil {
		return err
	}
	defer d.clearCache()
	image, err := api.Get(ctx, id)
	switch {
	case err != nil:
	case image.Own(d.Cluster) == nil:
		return provider.Errorf(provider.Invalid, "this cluster did not make image %s", id)
	case image.Busy && time.Since(image.Created) < stuckImageAge:
		return provider.Unfinished(d.Poll, "image %s is being made", id)
	default:
		err = api.Delete(ctx, image)
	}
	if provider.KindOf(err) == provider.NotFound {
		return nil
	}
	return provider.Uncertain(err)
}
