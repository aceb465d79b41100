package providercheck

import (
	"context"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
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

// Image asks a pool's provider for the image with an ID, or for the selector's newest if id is empty.
func (d *Desk) Image(ctx context.Context, snapshot *state.Snapshot, pool *provisionrv1.Pool, selector *provisionrv1.ImageSelector, id string) (*provisionrv1.PinnedImage, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	pool = state.At(pool, selector.GetProvider())
	wish := snapshot.WishOf(pool, snapshot.NetworkOf(pool))
	if id != "" {
		wish = provider.WithImage(wish, id)
	}
	var offer *provisionrv1.Offer
	p, err := d.Provider(ctx, snapshot, selector.GetProvider())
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
