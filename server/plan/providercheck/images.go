package providercheck

import (
	"context"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// pinnedImage returns the image that is recorded for the pool's new machines, so that they all get the same one. It returns nil if no
// image is pinned for the pool's image settings at this provider.
func (q *objectCheck) pinnedImage() *provisionrv1.PinnedImage {
	return q.snapshot.PinnedImage(q.snapshot.Pool(q.change.Name), q.snapshot.SelectorOf(state.ProviderName(q.pool), q.pool.GetSpec()))
}

// pinnedOffer returns the provider's offer (image, types and zones) for the machines that wish describes. Like a real launch, it uses
// the pinned image, and falls back to the newest image if the provider rejects the pinned one.
func (q *objectCheck) pinnedOffer(ctx context.Context, p provider.Provider, wish *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	pinned := q.pinnedImage()
	if pinned == nil {
		return p.Resolve(ctx, wish)
	}
	offer, pinnedErr := p.Resolve(ctx, provider.WithImage(wish, pinned.GetId()))
	if provider.KindOf(pinnedErr) != provider.Invalid {
		return offer, pinnedErr
	}
	offer, err := p.Resolve(ctx, wish)
	if err == nil {
		q.warn("the pinned image %s can no longer be used, so the next launch pins the newest: %s", state.Named(pinned.GetName(), pinned.GetId()), pinnedErr)
	}
	return offer, err
}

// lookForNewerImage adds a note to the plan if there is a newer image than the pinned one. If the provider does not respond, it uses
// the result of the leader's last lookup.
func (q *objectCheck) lookForNewerImage(ctx context.Context, p provider.Provider, network *provisionrv1.Network) {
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

// Image looks up a machine image at a pool's provider. It returns the image with the given ID or, if id is empty, the newest image that
// matches selector.
func (d *Checker) Image(
	ctx context.Context, snapshot *state.Snapshot, pool *provisionrv1.Pool, selector *provisionrv1.ImageSelector, id string,
) (*provisionrv1.PinnedImage, error) {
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
	return nil, errs.New(errs.Unavailable, "cannot adopt an image for pool %s: %w", wish.GetPool(), err).
		WithHint("try again when the provider responds")
}
