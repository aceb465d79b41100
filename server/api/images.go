package api

import (
	"context"
	"fmt"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// pinnedImage returns the image that the pool's new machines would get, or nil if none is pinned for its selector.
func (q *inquiry) pinnedImage() *provisionrv1.PinnedImage {
	return q.snapshot.PinnedImage(q.snapshot.Pool(q.change.Name), q.snapshot.SelectorOf(state.ProviderName(q.pool), q.pool.GetSpec()))
}

// pinnedOffer returns the offer that a launch would get: with the pinned image, unless that can no longer be used.
func (q *inquiry) pinnedOffer(ctx context.Context, p provider.Provider, wish *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	pinned := q.pinnedImage()
	if pinned == nil {
		return p.Resolve(ctx, wish)
	}
	offer, gone := p.Resolve(ctx, provider.WithImage(wish, pinned.GetId()))
	if provider.KindOf(gone) != provider.Invalid {
		return offer, gone
	}
	offer, err := p.Resolve(ctx, wish)
	if err == nil {
		q.warn("the pinned image %s can no longer be used, so the next launch pins the newest: %s", state.Named(pinned.GetName(), pinned.GetId()), gone)
	}
	return offer, err
}

// lookForNewerImage reports an image that is newer than the pinned one. Without an answer, it reports what the leader saw last.
func (q *inquiry) lookForNewerImage(ctx context.Context, p provider.Provider, network *provisionrv1.Network) {
	pinned := q.pinnedImage()
	if pinned == nil {
		return
	}
	if offer, err := p.Resolve(ctx, q.snapshot.WishOf(q.pool, network)); err == nil {
		pinned = state.WithNewest(pinned, state.ImageOf(pinned.GetSelector(), offer.GetChoices()...))
	}
	if line := state.NewerImage(q.change.Name, pinned); line != "" {
		q.change.Outlook = append(q.change.Outlook, line)
	}
}

// AdoptImage pins the newest image of a pool's selector, or the requested one.
func (s *rolloutService) AdoptImage(ctx context.Context, req *provisionrv1.AdoptImageRequest) (*provisionrv1.SteerRolloutResponse, error) {
	snapshot, pool, err := s.pool(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER, req.Pool, 0)
	if err != nil {
		return nil, err
	}
	if snapshot.FeatureLevel() < state.LevelImages {
		return nil, errs.New(errs.Unsupported, "cannot adopt an image: the cluster is at feature level %d and pins none", snapshot.FeatureLevel()).
			WithHint("upgrade all servers: the feature level then rises automatically")
	}
	selector := snapshot.SelectorOf(state.ProviderName(pool), pool.GetSpec())
	var image *provisionrv1.PinnedImage
	if selector != nil {
		if image, err = s.findImage(ctx, snapshot, pool, selector, req.Id); err != nil {
			return nil, err
		}
	}
	if image == nil {
		return nil, errs.New(errs.Conflict, "pool %s has no image to adopt: its manifest or its provider fixes the image", req.Pool).
			WithHint("change spec.os or spec.image, which replaces its machines")
	}
	pinned, name := snapshot.PinnedImage(pool, selector), state.Named(image.GetName(), image.GetId())
	if pinned.GetId() == image.GetId() {
		return noChangeResponse(snapshot, "new machines of pool %s get image %s already", req.Pool, name)
	}
	version, err := s.write(ctx, req.RequestId, &raftlogv1.Command{Kind: &raftlogv1.Command_PinImage{PinImage: &raftlogv1.PinImage{
		Pool: req.Pool, Image: image, Replaces: pinned.GetId(),
	}}})
	if err != nil {
		return nil, err
	}
	message := fmt.Sprintf("new machines of pool %s get image %s, and none is replaced", req.Pool, name)
	if pinned != nil {
		message += fmt.Sprintf("; to go back: provisionr rollout image %s --id %s", req.Pool, pinned.GetId())
	}
	return &provisionrv1.SteerRolloutResponse{Changed: true, Message: message, Version: version}, nil
}

// findImage asks a pool's provider for the image with an ID, or for the selector's newest if id is empty.
func (s *rolloutService) findImage(ctx context.Context, snapshot *state.Snapshot, pool *provisionrv1.Pool, selector *provisionrv1.ImageSelector, id string) (*provisionrv1.PinnedImage, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	wish := snapshot.WishOf(pool, snapshot.NetworkOf(pool))
	if id != "" {
		wish = provider.WithImage(wish, id)
	}
	var offer *provisionrv1.Offer
	p, err := s.providerOf(ctx, snapshot, selector.GetProvider())
	if err == nil {
		offer, err = p.Resolve(ctx, wish)
	}
	switch {
	case err == nil, errs.Is(err, errs.Conflict):
		return state.ImageOf(selector, offer.GetChoices()...), err
	case provider.KindOf(err) == provider.Invalid:
		return nil, errs.New(errs.Invalid, "cannot adopt an image for pool %s: %w", wish.GetPool(), err).WithHint("check the ID, or the pool's spec.image")
	}
	return nil, errs.New(errs.Unavailable, "cannot adopt an image for pool %s: %w", wish.GetPool(), err).WithHint("try again when the provider responds")
}
