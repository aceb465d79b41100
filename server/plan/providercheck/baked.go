package providercheck

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// The verdicts on baked images.
const (
	verdictCached  = "cached"
	verdictGarbage = "garbage"
)

// bakedImages lists a provider's images, without those of another provider in the same account. A cloud is not asked if nothing is baked
// there, and may refuse while no bake has got far enough to leave anything.
func bakedImages(ctx context.Context, snapshot *state.Snapshot, name string, p provider.Provider) ([]*provisionrv1.BakedImage, error) {
	bakes := snapshot.BakesAt(name)
	if len(bakes) == 0 && !spec.OnHost(snapshot.Provider(name)) && len(recipe.Needs(snapshot, name)) == 0 {
		return nil, nil
	}
	images, err := provider.Images(ctx, p)
	launched := func(b *raftlogv1.Bake) bool {
		return b.GetProviderId() != "" && b.GetPhase() != raftlogv1.Bake_PHASE_CLEARED
	}
	if provider.KindOf(err) == provider.Unauthorized && !slices.ContainsFunc(bakes, launched) {
		return nil, nil
	}
	return slices.DeleteFunc(images, func(i *provisionrv1.BakedImage) bool {
		b := snapshot.Bake(i.GetMachine())
		return b != nil && b.GetProvider() != name
	}), err
}

// imageEntries gives each image of a provider its verdict, and the pools that need it.
func imageEntries(snapshot *state.Snapshot, name string, images []*provisionrv1.BakedImage) (entries []*provisionrv1.AuditEntry) {
	if len(images) == 0 {
		return nil
	}
	needs := recipe.Needs(snapshot, name)
	for _, i := range images {
		e := &provisionrv1.AuditEntry{ProviderId: i.GetId(), Image: i, State: "unfinished or unusable image", Verdict: verdictGarbage}
		if i.GetReady() {
			e.State = fmt.Sprintf("image, %d GiB", i.GetSizeGib())
		}
		if b, need := snapshot.Bake(i.GetMachine()), needs[i.GetKey()]; b != nil && b.GetPhase() <= raftlogv1.Bake_PHASE_READY && need != nil {
			e.Verdict, e.Pools = verdictCached, need.Pools
		}
		entries = append(entries, e)
	}
	return entries
}

// checkBake asks whether the provider can bake the pool's image, and what that changes about its offer for the base image.
func (q *inquiry) checkBake(ctx context.Context, p provider.Provider, wish *provisionrv1.Wish, base *provisionrv1.Offer) {
	name := state.ProviderName(q.pool)
	if !recipe.Bakes(q.after, q.pool, name) {
		return
	}
	told := !q.grows && recipe.Bakes(q.snapshot, q.snapshot.Pool(q.change.Name), name)
	if told && q.keepsBakedImage(q.network()) {
		return
	}
	wish = proto.CloneOf(wish)
	wish.Bakes = true
	if pinned := q.pinnedImage(); pinned != nil && len(base.GetChoices()) > 0 && base.GetChoices()[0].GetImage() == pinned.GetId() {
		wish = provider.WithImage(wish, pinned.GetId())
	}
	offer, err := p.Resolve(ctx, wish)
	if provider.KindOf(err) == provider.Invalid {
		q.cannotBake = withoutName(name, err)
	}
	if told {
		return // An earlier plan has said the rest.
	}
	for _, note := range offer.GetNotes() {
		if !slices.Contains(base.GetNotes(), note) {
			q.change.Outlook = append(q.change.Outlook, "for baking, "+note)
		}
	}
}

// keepsBakedImage reports whether the change needs no other baked image, and asks the provider for the same machines as before.
func (q *inquiry) keepsBakedImage(network *provisionrv1.Network) bool {
	before := state.At(q.snapshot.Pool(q.change.Name), state.ProviderName(q.pool))
	sameWish := proto.Equal(q.snapshot.WishOf(before, network), q.snapshot.WishOf(q.pool, network))
	return sameWish && len(recipe.Changes(q.snapshot, q.after, q.change.Name, nil)) == 0
}

// refusedBakes returns the providers' reasons for not baking, by pool and then by provider.
func refusedBakes(pools []*inquiry) map[string]map[string]string {
	refused := map[string]map[string]string{}
	for _, q := range pools {
		if q.cannotBake == "" {
			continue
		}
		if refused[q.change.Name] == nil {
			refused[q.change.Name] = map[string]string{}
		}
		refused[q.change.Name][state.ProviderName(q.pool)] = q.cannotBake
	}
	return refused
}
