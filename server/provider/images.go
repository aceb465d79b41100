package provider

import (
	"context"
	"maps"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Imager is implemented by providers that can make an image of a machine's root disk.
//
// The machine is resolved with Wish.bakes, for which Resolve returns Invalid if it could not be captured, and launched with
// LaunchRequest.for_image. It stays when it has powered itself off.
//
// An image's tags identify it by cluster, key and the machine that it was made from. Once it is ready, Resolve accepts its ID as
// Wish.image, and Launch boots from it as Choice.image. No other selector ever resolves to a baked image, of whatever cluster.
//
// These methods may need permissions that users grant only if they bake.
type Imager interface {
	// Capture begins to make an image of a machine that has powered itself off, or finds the one that an earlier call for the same machine
	// began. It returns [Held] and says when to ask again until the image is ready, also while the machine still runs or is not listed.
	// It returns Invalid if the image has failed. A ready image outlives the machine.
	Capture(ctx context.Context, request Capture) (*provisionrv1.BakedImage, error)
	// Images returns this cluster's images. Unfinished ones, and snapshots that have lost their image, are among them as not ready. It may
	// lag by Capabilities.SettleWindow. An error does not mean that there are none.
	Images(ctx context.Context) ([]*provisionrv1.BakedImage, error)
	// DeleteImage deletes an image with its snapshots. Deleting an absent image succeeds. It returns [Held] while machines depend on the
	// image or it is being made, and Invalid for one that this cluster did not make.
	DeleteImage(ctx context.Context, id string) error
}

// Capture asks for an image of a machine.
type Capture struct {
	MachineID, ProviderID string
	// Key has at most 32 lower-case hexadecimal digits, so that every cloud accepts it as a label.
	Key string
	// Labels become further tags, if the provider supports them.
	Labels map[string]string
}

// The tags of an image and its snapshots, beside TagCluster.
const (
	// TagImage is the image's key.
	TagImage = "provisionr-image"
	// TagBaker is the machine that it was made from. It is not TagMachine, with which it would count as a leftover of that machine.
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

// IsBaked reports whether an image's name is that of a baked one. Tags cannot tell, because other accounts may not see them.
func IsBaked(name string) bool { return strings.HasPrefix(name, imagePrefix) }

// OwnImage returns the key and machine of an image that the cluster made, or nil for any other. A user's copy may have the tags, but has
// another name.
func OwnImage(cluster, name string, tag func(key string) string) *provisionrv1.BakedImage {
	if tag(TagCluster) != cluster || name != ImageName(tag(TagBaker)) {
		return nil
	}
	return &provisionrv1.BakedImage{Key: tag(TagImage), Machine: tag(TagBaker)}
}

// Unfinished returns the Held error of a call that should be repeated after a time.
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
