package provider

import (
	"context"
	"maps"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Imager is implemented by providers that can bake images, that is, make a bootable image from a configured machine's root disk.
//
// The source machine is resolved with Wish.bakes set, and Resolve returns Invalid if such a machine could not be captured. It is
// launched with LaunchRequest.for_image set, and must continue to exist after it has powered itself off.
//
// An image's tags identify it by cluster, key and source machine. Once the image is ready, Resolve accepts its ID as Wish.image, and
// Launch boots from it as Choice.image. No other image selector ever resolves to a baked image of any cluster.
//
// These methods may need permissions that users grant only if they bake images.
type Imager interface {
	// Capture starts making an image of a machine that has powered itself off, or finds the image that an earlier call for the same
	// machine started. Until the image is ready it returns [Held] with a retry delay, even while the machine still runs or is not
	// listed. It returns Invalid if the image has failed. A ready image outlives the machine.
	Capture(ctx context.Context, request Capture) (*provisionrv1.BakedImage, error)
	// Images returns this cluster's images. Unfinished images and orphaned snapshots are included, marked as not ready. The result may
	// lag by Capabilities.SettleWindow. An error does not mean that there are no images.
	Images(ctx context.Context) ([]*provisionrv1.BakedImage, error)
	// DeleteImage deletes an image with its snapshots. Deleting an absent image succeeds. It returns [Held] while machines depend on the
	// image or it is being made, and Invalid for one that this cluster did not make.
	DeleteImage(ctx context.Context, id string) error
}

// Capture is a request for an image of a machine.
type Capture struct {
	MachineID, ProviderID string
	// Key identifies the image's content. It has at most 32 lower-case hexadecimal digits, so that every cloud accepts it as a label.
	Key string
	// Labels become further tags, if the provider supports them.
	Labels map[string]string
}

// The tags of an image and its snapshots, beside TagCluster.
const (
	// TagImage is the image's key.
	TagImage = "provisionr-image"
	// TagBaker is the ID of the source machine. TagMachine is not used, because the image would then look like a leftover of that
	// machine.
	TagBaker = "provisionr-baked-from"
)

// Tags returns the tags of the image. They override the labels.
func (c Capture) Tags(cluster string) map[string]string {
	tags := map[string]string{}
	maps.Copy(tags, c.Labels)
	delete(tags, TagMachine)
	tags[TagCluster], tags[TagImage], tags[TagBaker] = cluster, c.Key, c.MachineID
	return tags
}

const imagePrefix = "provisionr-baked-"

// ImageName returns the name of a machine's image.
func ImageName(machineID string) string { return imagePrefix + machineID }

// IsBaked reports whether name is the name of a baked image. It checks the name because other accounts may not see an image's tags.
func IsBaked(name string) bool { return strings.HasPrefix(name, imagePrefix) }

// OwnImage returns the key and source machine of an image that the cluster made, or nil for any other image. tag looks up the image's
// tags. The name must match too, because a user's copy of the image may have the same tags.
func OwnImage(cluster, name string, tag func(key string) string) *provisionrv1.BakedImage {
	if tag(TagCluster) != cluster || name != ImageName(tag(TagBaker)) {
		return nil
	}
	return &provisionrv1.BakedImage{Key: tag(TagImage), Machine: tag(TagBaker)}
}

// Unfinished returns a Held error that tells the caller to retry after the given delay.
func Unfinished(after time.Duration, format string, args ...any) error {
	err := Errorf(Held, format, args...)
	err.After = after
	return err
}

// Images returns a provider's baked images, or none if it is not an Imager.
func Images(ctx context.Context, p Provider) ([]*provisionrv1.BakedImage, error) {
	if imager, ok := p.(Imager); ok {
		return imager.Images(ctx)
	}
	return nil, nil
}
