package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

// maxImages limits the pinned images that a pool remembers per provider. Older ones are needed during a rollout and for an undo. At the
// limit, the oldest is dropped.
const maxImages = 8

// pinImage records the image that a pool's new machines get for one selector (a provider, operating system, architecture and image
// filter). It does not create a generation, so no machine is replaced.
func (a *applier) pinImage(c *raftlogv1.PinImage) *errs.Error {
	name, image := c.GetPool(), c.GetImage()
	if a.Pool(name) == nil {
		return rules.NotFound("pool", name)
	}
	pool := proto.CloneOf(a.Pool(name))
	var present *provisionrv1.PinnedImage
	if i := state.StoredImage(pool, image.GetSelector()); i >= 0 {
		present, pool.Images[i] = pool.Images[i], image
	} else {
		limit := maxImages * max(1, len(pool.GetSpec().GetProviders()))
		pool.Images = append(pool.Images[max(0, len(pool.Images)+1-limit):], image)
	}
	same := present.GetId() == image.GetId()
	switch {
	case proto.Equal(present, image):
		return nil
	// Replaces is the image that the sender saw pinned, so another request has come first.
	case present != nil && !same && present.GetId() != c.GetReplaces():
		return errs.New(errs.Conflict, "pool %s has just pinned image %s", name, present.GetId()).WithHint("repeat the request if you still want it")
	}
	pool.Metadata.Version = a.version
	a.Put(pool)
	change := fmt.Sprintf("new machines get image %s instead of %s", state.Named(image.GetName(), image.GetId()), c.GetReplaces())
	switch {
	case image.GetNewerId() != "" && image.GetNewerId() != present.GetNewerId():
		a.record(event.NewerImage.New(name, state.NewerImage(name, image)))
	// No image was replaced by a different one, so there is no event.
	case same, c.GetReplaces() == "", c.GetReplaces() == image.GetId():
	case c.GetGone() != "":
		a.record(event.ImageGone.New(name, change+", which can no longer be used: "+c.GetGone()))
	default:
		a.record(event.ImageAdopted.New(name, change))
	}
	return nil
}
