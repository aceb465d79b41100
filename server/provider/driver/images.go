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

// stuckImage is the age from which an image that is still being made may be deleted. Nova leaves one so for ever if its host fails.
const stuckImage = time.Hour

// ErrNotOff is the result of [ImageAPI.Begin] for a machine that runs or is not listed.
var ErrNotOff = errors.New("the machine has not powered off")

// Image is an image as a cloud describes it, whoever made it.
type Image struct {
	ID, Name string
	Tags     map[string]string
	// Elsewhere marks one of another region or project.
	Elsewhere bool
	Created   time.Time
	Bytes     int64
	// An image that is neither Ready nor Busy will never boot. Status says why.
	Ready, Busy bool
	Status      string
}

// ImageAPI is a cloud that makes images of machines.
type ImageAPI interface {
	// List returns the cluster's images, or the one of a machine. It may return more, but a foreign image with the name of the machine's
	// only if names are unique.
	List(ctx context.Context, machineID string) ([]Image, error)
	// Get returns NotFound for an absent image, and the zero Image for an ID that no baked one can have.
	Get(ctx context.Context, id string) (Image, error)
	// Begin starts a machine's image, or takes a step towards that. It may be repeated. It returns the image if that is ready at once.
	Begin(ctx context.Context, request provider.Capture) (Image, error)
	// Delete deletes an image that Get has returned. It returns Held while machines depend on it, and may return NotFound.
	Delete(ctx context.Context, image Image) error
}

// Imager implements [provider.Imager].
type Imager struct {
	// Open begins an operation. Required.
	Open func(context.Context) (ImageAPI, error)
	// Cluster is the tag of its images. It is empty for a store that holds no others.
	Cluster string
	// Poll is how often an unfinished image is worth asking about. Required.
	Poll time.Duration
	// Cache is cleared when an image comes or goes. Optional.
	Cache *provider.Cache

	capturing provider.Locks
}

// Own describes an image that the cluster made here, or returns nil.
func (i Image) Own(cluster string) *provisionrv1.BakedImage {
	own := provider.OwnImage(cluster, i.Name, func(key string) string { return i.Tags[key] })
	if own == nil || i.Elsewhere {
		return nil
	}
	own.Id, own.Ready, own.SizeGib = i.ID, i.Ready, uint32((i.Bytes+1<<30-1)>>30)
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

// list returns images oldest first, so that all callers agree on one of two with the same name.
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
	case image.Busy && time.Since(image.Created) < stuckImage:
		return provider.Unfinished(d.Poll, "image %s is being made", id)
	default:
		err = api.Delete(ctx, image)
	}
	if provider.KindOf(err) == provider.NotFound {
		return nil
	}
	return provider.Uncertain(err)
}
