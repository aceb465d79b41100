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

// The audit's verdicts for baked images, which are machine images with a pool's software preinstalled. An image is cached while a pool
// needs it, and garbage otherwise.
const (
	verdictCached  = "cached"
	verdictGarbage = "garbage"
)

// bakedImages lists a provider's baked images, excluding those of another provider in the same account. It skips a cloud at which no
// bake is recorded or needed. It ignores a permission error unless a bake has launched a machine, because no image can exist before
// that.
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

// imageEntries returns an audit entry for each image, with its verdict and the pools that need it.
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
		// The image is being built or is ready (the later phases mean discarded), and a pool can use it.
		if b, need := snapshot.Bake(i.GetMachine()), needs[i.GetKey()]; b != nil && b.GetPhase() <= raftlogv1.Bake_PHASE_READY && need != nil {
			e.Verdict, e.Pools = verdictCached, need.Pools
		}
		entries = append(entries, e)
	}
	return entries
}

// checkBake checks that the provider can bake the pool's image, and adds the provider's notes about baking to the plan. wish describes
// the requested machines, and base is the provider's offer for them without baking.
func (q *objectCheck) checkBake(ctx context.Context, p provider.Provider, wish *provisionrv1.Wish, base *provisionrv1.Offer) {
	name := state.ProviderName(q.pool)
	if !recipe.Bakes(q.after, q.pool, name) {
		return
	}
	alreadyReported := !q.grows && recipe.Bakes(q.snapshot, q.snapshot.Pool(q.change.Name), name)
	if alreadyReported && q.keepsBakedImage(q.network()) {
		return
	}
	wish = proto.CloneOf(wish)
	wish.Bakes = true
	// If the pool's offer uses its pinned base image, check baking on that same image.
	if pinned := q.pinnedImage(); pinned != nil && len(base.GetChoices()) > 0 && base.GetChoices()[0].GetImage() == pinned.GetId() {
		wish = provider.WithImage(wish, pinned.GetId())
	}
	offer, err := p.Resolve(ctx, wish)
	if provider.KindOf(err) == provider.Invalid {
		q.cannotBake = withoutName(name, err)
	}
	if alreadyReported {
		return // An earlier plan has shown the notes.
	}
	for _, note := range offer.GetNotes() {
		if !slices.Contains(base.GetNotes(), note) {
			q.change.Outlook = append(q.change.Outlook, "for baking, "+note)
		}
	}
}

// keepsBakedImage reports whether the pool keeps its baked image and its request for machines is unchanged.
func (q *objectCheck) keepsBakedImage(network *provisionrv1.Network) bool {
	before := state.At(q.snapshot.Pool(q.change.Name), state.ProviderName(q.pool))
	sameWish := proto.Equal(q.snapshot.WishOf(before, network), q.snapshot.WishOf(q.pool, network))
	return sameWish && len(recipe.Changes(q.snapshot, q.after, q.change.Name, nil)) == 0
}

// refusedBakes collects the reasons why providers cannot bake images. The result is indexed by pool name and then by provider name.
func refusedBakes(pools []*objectCheck) map[string]map[string]string {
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
