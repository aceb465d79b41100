package bake

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/bake/recipe"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// phaseTimeout applies separately to the installing phase and to the capturing phase.
	phaseTimeout = time.Hour
	// maxLaunchWait is how long a pool's machine may wait for its launch before a bake is discarded to free capacity.
	maxLaunchWait = time.Minute
	// listLag is how long a new image may be missing from the provider's list.
	listLag = 5 * time.Minute

	reasonUnneeded = "no kept generation needs it"
)

// advance takes the next step of a bake, which is the record of building one image on a temporary machine. The phases are, in order:
// installing, capturing, ready, discarded and cleared. need is nil if no pool can use the image.
func (t *providerWorker) advance(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake, need *recipe.Need) error {
	switch phase := b.GetPhase(); {
	case phase < raftlogv1.Bake_PHASE_READY:
		return t.build(ctx, s, b, need)
	// The bake has ended, but its temporary machine may still exist. terminate clears Launch.
	case b.GetLaunch() != nil:
		return t.terminate(ctx, b)
	case phase == raftlogv1.Bake_PHASE_READY:
		if why := t.obsoleteReason(s, b, need); why != "" {
			return t.discard(ctx, b, false, why)
		}
	case phase == raftlogv1.Bake_PHASE_DISCARDED:
		return t.cleanUp(ctx, s, b)
	default:
		// A cleared bake is only retained while it is the latest attempt at a needed image, because its failure delays the next
		// attempt.
		if latest, _ := s.BakesOf(t.providerName, b.GetKey()); need == nil || latest != b {
			return t.record(ctx, &raftlogv1.RecordBake{Bake: b, Forget: true})
		}
	}
	return nil
}

// build takes the next step of a bake whose image is not ready yet. It marks the bake as failed if the provider refuses the step, and
// returns other errors so that the step is retried.
func (t *providerWorker) build(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake, need *recipe.Need) (err error) {
	switch {
	case need == nil || need.Recipe == nil:
		return t.discard(ctx, b, false, reasonUnneeded)
	case t.dueOrSchedule(b.GetSince().AsTime().Add(phaseTimeout)):
		return t.discard(ctx, b, true, t.timeoutReason(ctx, b))
	case b.GetPhase() == raftlogv1.Bake_PHASE_INSTALLING && t.poolMachineNeedsCapacity(s):
		return t.discard(ctx, b, false, "a pool's machine may need its room")
	// The remaining cases are the steps of a bake, one in each pass. None applies while the machine is installing.
	case b.GetLaunch().GetChoice() == nil:
		err = t.completeLaunchRequest(ctx, s, b, need.Recipe)
	case b.GetProviderId() == "":
		err = t.launch(ctx, b)
	case b.GetPhase() == raftlogv1.Bake_PHASE_CAPTURING && t.dueOrSchedule(t.captureAt):
		err = t.capture(ctx, s, b)
	}
	t.schedulePass(pollInterval)
	switch provider.KindOf(err) {
	case provider.Invalid, provider.NotFound, provider.NoCapacity, provider.QuotaExceeded, provider.Unauthorized:
		return t.discard(ctx, b, true, "the provider refused to bake: "+err.Error())
	}
	return err
}

// timeoutReason returns the failure message for a bake that has exceeded phaseTimeout.
func (t *providerWorker) timeoutReason(ctx context.Context, b *raftlogv1.Bake) string {
	switch {
	case b.GetProviderId() == "":
		return "the provider did not launch the baking machine within an hour; the leader's log has its errors"
	case b.GetPhase() == raftlogv1.Bake_PHASE_CAPTURING:
		return "the provider did not finish the image within an hour"
	}
	why := "the baking machine did not report within an hour"
	if p, err := t.Provider(t.providerName); err == nil {
		if console, err := p.Console(ctx, b.GetId(), b.GetProviderId()); err == nil {
			why += "; its console ends with: " + text.Clip(text.LastLine(text.Plain(console)), 200)
		}
	}
	return why
}

// capture requests an image of the baking machine from the provider, and commits the image's ID once it is ready.
func (t *providerWorker) capture(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake) error {
	p, err := t.provider(ctx)
	if err != nil {
		return err
	}
	image, err := p.Capture(ctx, provider.Capture{
		MachineID: b.GetId(), ProviderID: b.GetProviderId(), Key: b.GetKey(), Labels: s.Provider(t.providerName).GetSpec().GetTags(),
	})
	switch {
	// Held means that the caller only has to wait: the image is not finished yet.
	case provider.KindOf(err) == provider.Held:
		t.captureAt = time.Now().Add(cmp.Or(provider.AfterOf(err), pollInterval))
		t.dueOrSchedule(t.captureAt)
		return nil
	case err != nil:
		return err
	}
	return t.update(ctx, b, func(b *raftlogv1.Bake) { b.Phase, b.Image = raftlogv1.Bake_PHASE_READY, image.GetId() })
}

// terminate deletes the baking machine. The control loop then deletes its firewall group.
func (t *providerWorker) terminate(ctx context.Context, b *raftlogv1.Bake) error {
	// Without a chosen offer, no launch was ever requested.
	if b.GetLaunch().GetChoice() != nil {
		p, err := t.provider(ctx)
		if err == nil {
			deletion := &raftlogv1.DeleteInstance{Id: b.GetId(), Provider: b.GetProvider()}
			err = t.Commit(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_DeleteInstance{DeleteInstance: deletion}})
		}
		if err == nil {
			err = p.Terminate(ctx, b.GetId(), b.GetProviderId())
		}
		if err != nil {
			return t.retryIfBlocked(err)
		}
	}
	return t.update(ctx, b, func(b *raftlogv1.Bake) { b.Launch = nil })
}

// retryIfBlocked schedules a retry and returns nil if err is of kind [provider.Held], which means that the caller only has to wait. It
// returns other errors unchanged.
func (t *providerWorker) retryIfBlocked(err error) error {
	if provider.KindOf(err) != provider.Held {
		return err
	}
	t.schedulePass(max(retryDelay, provider.AfterOf(err)))
	return nil
}

// obsoleteReason returns why a ready image must be discarded, or "". An expired image stays in use until its successor is ready or has
// failed.
func (t *providerWorker) obsoleteReason(s *state.Snapshot, b *raftlogv1.Bake, need *recipe.Need) string {
	latest, ready := s.BakesOf(t.providerName, b.GetKey())
	switch {
	case need == nil:
		return reasonUnneeded
	case ready != b:
		return "a newer one is ready"
	// The image has expired, and either no successor will be baked or the latest attempt has failed.
	case t.dueOrSchedule(b.GetCreated().AsTime().Add(need.RebakeAfter)) && (need.Recipe == nil || latest.GetFailed()):
		return "it is older than rebakeAfter"
	}
	return ""
}

// cleanUp deletes the images of a discarded bake once no machine depends on them. A machine depends on its image until it is launched.
// At a host provider it does so for life, because its disk is a layer on top of the image.
func (t *providerWorker) cleanUp(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake) error {
	layered := spec.OnHost(s.Provider(t.providerName))
	if t.anyMachine(s, func(m *provisionrv1.Machine) bool {
		awaitsLaunch := m.GetStatus().GetPhase() <= provisionrv1.Phase_PHASE_LAUNCHING
		return m.GetStatus().GetLaunch().GetBakedFrom() == b.GetId() && (layered || awaitsLaunch)
	}) {
		t.schedulePass(retryDelay)
		return nil
	}
	// A machine that was never launched was never captured.
	if b.GetProviderId() != "" {
		if err := t.deleteImages(ctx, b); err != nil {
			return t.retryIfBlocked(err)
		}
	}
	// Only a failed bake is kept on record, because it delays the next attempt.
	if !b.GetFailed() {
		return t.record(ctx, &raftlogv1.RecordBake{Bake: b, Forget: true})
	}
	return t.update(ctx, b, func(b *raftlogv1.Bake) { b.Phase = raftlogv1.Bake_PHASE_CLEARED })
}

// deleteImages deletes a bake's image, which the provider may not list yet, and any unfinished ones.
func (t *providerWorker) deleteImages(ctx context.Context, b *raftlogv1.Bake) error {
	p, err := t.provider(ctx)
	if err != nil {
		return err
	}
	if b.GetImage() != "" {
		if err := p.DeleteImage(ctx, b.GetImage()); err != nil {
			return err
		}
	}
	images, err := p.Images(ctx)
	for _, image := range images {
		if err == nil && image.GetMachine() == b.GetId() {
			err = p.DeleteImage(ctx, image.GetId())
		}
	}
	return err
}

// sweep deletes the images that belong to no bake or to a cleared bake, and discards the bakes whose image is gone.
func (t *providerWorker) sweep(ctx context.Context) error {
	p, err := t.provider(ctx)
	if provider.KindOf(err) == provider.Invalid {
		return nil
	} else if err != nil {
		return err
	}
	began := time.Now()
	images, err := p.Images(ctx)
	if err != nil {
		return err
	}
	// Read the state after listing the images: a bake is recorded before its image exists, so this snapshot has the bake of every
	// listed image. That bake may belong to another provider that uses the same account.
	s := t.Store.Read()
	for _, b := range s.BakesAt(t.providerName) {
		usable := slices.ContainsFunc(images, func(i *provisionrv1.BakedImage) bool { return i.GetId() == b.GetImage() && i.GetReady() })
		if b.GetPhase() == raftlogv1.Bake_PHASE_READY && !usable && began.Sub(b.GetSince().AsTime()) > listLag {
			if err := t.discard(ctx, b, true, "image "+b.GetImage()+" is gone, or can no longer be used"); err != nil {
				return err
			}
		}
	}
	for _, image := range images {
		if b := s.Bake(image.GetMachine()); b == nil || b.GetPhase() == raftlogv1.Bake_PHASE_CLEARED {
			if err := t.retryIfBlocked(p.DeleteImage(ctx, image.GetId())); err != nil {
				return err
			}
		}
	}
	return nil
}
