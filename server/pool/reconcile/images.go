package reconcile

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

// The delay before a leader first checks for newer images, and the interval between checks.
const firstImageCheck, imageInterval = time.Minute, time.Hour

// pinnedOffer returns the provider's offer (the possible instance types and zones) for a machine, using the image to which its pool is
// pinned so that all machines boot alike. It pins the newest image if the pool has no pin, or if the pinned image is unusable.
func (c executor) pinnedOffer(ctx context.Context, p provider.Provider, s *state.Snapshot, pool *provisionrv1.Pool,
	m *provisionrv1.Machine) (*provisionrv1.Offer, error) {
	from, wish := s.Provider(m.GetSpec().GetProvider()), wishOf(s, m)
	selector := s.SelectorOf(m.GetSpec().GetProvider(), m.GetSpec())
	pinned := s.PinnedImage(pool, selector)
	if pinned != nil {
		offer, err := c.market.offer(ctx, p, s, from, provider.WithImage(wish, pinned.GetId()))
		if provider.KindOf(err) != provider.Invalid {
			return offer, err
		}
	}
	offer, err := c.market.offer(ctx, p, s, from, wish)
	newest := state.ImageOf(selector, offer.GetChoices()...)
	if err != nil || newest.GetId() == pinned.GetId() {
		return offer, err
	}
	pin := &raftlogv1.PinImage{Pool: wish.GetPool(), Image: newest, Replaces: pinned.GetId()}
	if pinned != nil {
		// The error may be a cached one whose cause has been fixed. Repeat the request without the cache before blaming the image.
		again, err := resolve(ctx, p, s, m.GetSpec().GetProvider(), provider.WithImage(wish, pinned.GetId()))
		if provider.KindOf(err) != provider.Invalid {
			return again, err
		}
		pin.Gone = err.Error()
	}
	return offer, c.pin(ctx, pin)
}

func (c executor) pin(ctx context.Context, pin *raftlogv1.PinImage) error {
	return c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_PinImage{PinImage: pin}})
}

// watchImages looks for newer images for a provider's pools, one pool at a time, until ctx ends.
func (t *term) watchImages(ctx context.Context, name string) {
	for wait := firstImageCheck; times.Sleep(ctx, wait); wait = imageInterval {
		for pool := range t.Store.Read().Pools() {
			if brake.Maintain.Waits(t.Store.Read()) || !state.UsesProvider(pool, name) {
				continue
			}
			if err := (executor{Loop: t.Loop}).checkImage(ctx, pool.GetMetadata().GetName(), name); err != nil && ctx.Err() == nil {
				t.Logger.Warn("cannot look for a newer image", "pool", pool.GetMetadata().GetName(), "error", err)
			}
		}
	}
}

// checkImage records whether a newer image than the pinned one matches the pool's spec. It also stores the pin of a pool that predates
// pinning or has lost its pin in a restore. A pool with only baked machines gets the newest image, because they do not show their base.
func (c executor) checkImage(ctx context.Context, name, providerName string) error {
	s := c.Store.Read()
	pool := state.At(s.Pool(name), providerName)
	selector := s.SelectorOf(providerName, pool.GetSpec())
	pinned := s.PinnedImage(pool, selector)
	if selector == nil || pinned == nil && !hasBakedMachine(s, name, providerName) {
		return nil
	}
	pin := &raftlogv1.PinImage{Pool: name, Image: pinned, Replaces: pinned.GetId()}
	if pinned != nil && state.StoredImage(pool, selector) < 0 {
		if err := c.pin(ctx, pin); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	p, err := c.provider(ctx, selector.GetProvider())
	if err != nil {
		return err
	}
	offer, err := p.Resolve(ctx, s.WishOf(pool, s.NetworkOf(pool)))
	if err != nil {
		return err
	}
	if pin.Image = state.ImageOf(selector, offer.GetChoices()...); pinned != nil {
		pin.Image = state.WithNewest(pinned, pin.Image)
	}
	if proto.Equal(pin.Image, pinned) {
		return nil
	}
	return c.pin(ctx, pin)
}

func hasBakedMachine(s *state.Snapshot, pool, providerName string) bool {
	for m := range s.MachinesOf(pool) {
		if m.GetSpec().GetProvider() == providerName && m.GetStatus().GetLaunch().GetBakedFrom() != "" {
			return true
		}
	}
	return false
}

// bakedOffer returns the offer for launching m from its pool's baked image, which has the packages preinstalled, and the ID of the
// build (bake) that made the image. If there is no such image, or the provider does not offer it, it returns the base offer and "".
func (c executor) bakedOffer(ctx context.Context, p provider.Provider, m *provisionrv1.Machine,
	base *provisionrv1.Offer) (*provisionrv1.Offer, string) {
	s := c.Store.Read() // The base image may just have been pinned.
	b := recipe.For(s, m)
	if b == nil {
		return base, ""
	}
	offer, err := c.market.offer(ctx, p, s, s.Provider(b.GetProvider()), provider.WithImage(wishOf(s, m), b.GetImage()))
	if err != nil {
		c.Logger.Warn("cannot use a baked image", "image", b.GetImage(), "machine", m.GetMetadata().GetName(), "error", err)
		return base, ""
	}
	return offer, b.GetId()
}

// BakingRequest returns the launch request of the temporary machine on which package bake builds an image. m describes that machine,
// and is not stored in the state.
func BakingRequest(s *state.Snapshot, m *provisionrv1.Machine, seed *provisionrv1.Seed, choice *provisionrv1.Choice) (*provisionrv1.LaunchRequest, error) {
	request, err := launchRequest(s, m, seed, choice)
	if err == nil {
		request.ForImage = true
	}
	return request, err
}
