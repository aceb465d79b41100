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
	// phaseLimit bounds the time to install, and then the time to capture.
	phaseLimit = time.Hour
	// patience is how long a pool's machine may wait for the provider before a baking machine makes room for it.
	patience = time.Minute
	// listLag is how long a new image may be missing from the provider's list.
	listLag = 5 * time.Minute

	unneeded = "no kept generation needs it"
)

// advance takes the next step of a bake. need is nil if no pool can use its image.
func (t *site) advance(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake, need *recipe.Need) error {
	switch phase := b.GetPhase(); {
	case phase < raftlogv1.Bake_PHASE_READY:
		return t.make(ctx, s, b, need)
	case b.GetLaunch() != nil:
		return t.terminate(ctx, b)
	case phase == raftlogv1.Bake_PHASE_READY:
		if why := t.obsolete(s, b, need); why != "" {
			return t.discard(ctx, b, false, why)
		}
	case phase == raftlogv1.Bake_PHASE_DISCARDED:
		return t.clear(ctx, s, b)
	default:
		if latest, _ := s.BakesOf(t.name, b.GetKey()); need == nil || latest != b {
			return t.record(ctx, &raftlogv1.RecordBake{Bake: b, Forget: true})
		}
	}
	return nil
}

// make takes a bake towards its image. It fails the bake if the provider refuses a step, and leaves other errors to be retried.
func (t *site) make(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake, need *recipe.Need) (err error) {
	switch {
	case need == nil || need.Recipe == nil:
		return t.discard(ctx, b, false, unneeded)
	case t.due(b.GetSince().AsTime().Add(phaseLimit)):
		return t.discard(ctx, b, true, t.overdue(ctx, b))
	case b.GetPhase() == raftlogv1.Bake_PHASE_INSTALLING && t.displaced(s):
		return t.discard(ctx, b, false, "a pool's machine may need its room")
	case b.GetLaunch().GetChoice() == nil:
		err = t.resolve(ctx, s, b, need.Recipe)
	case b.GetProviderId() == "":
		err = t.launch(ctx, b)
	case b.GetPhase() == raftlogv1.Bake_PHASE_CAPTURING && t.due(t.captureAt):
		err = t.capture(ctx, s, b)
	}
	t.again(poll)
	switch provider.KindOf(err) {
	case provider.Invalid, provider.NotFound, provider.NoCapacity, provider.QuotaExceeded, provider.Unauthorized:
		return t.discard(ctx, b, true, "the provider refused to bake: "+err.Error())
	}
	return err
}

// overdue describes a bake that has run out of time.
func (t *site) overdue(ctx context.Context, b *raftlogv1.Bake) string {
	switch {
	case b.GetProviderId() == "":
		return "the provider did not launch the baking machine within an hour; the leader's log has its errors"
	case b.GetPhase() == raftlogv1.Bake_PHASE_CAPTURING:
		return "the provider did not finish the image within an hour"
	}
	why := "the baking machine did not report within an hour"
	if p, err := t.Provider(t.name); err == nil {
		if console, err := p.Console(ctx, b.GetId(), b.GetProviderId()); err == nil {
			why += "; its console ends with: " + text.Clip(text.LastLine(text.Plain(console)), 200)
		}
	}
	return why
}

// capture asks for the image, and commits it once it is ready.
func (t *site) capture(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake) error {
	p, err := t.provider(ctx)
	if err != nil {
		return err
	}
	image, err := p.Capture(ctx, provider.Capture{
		MachineID: b.GetId(), ProviderID: b.GetProviderId(), Key: b.GetKey(), Labels: s.Provider(t.name).GetSpec().GetTags(),
	})
	switch {
	case provider.KindOf(err) == provider.Held:
		t.captureAt = time.Now().Add(cmp.Or(provider.AfterOf(err), poll))
		t.due(t.captureAt)
		return nil
	case err != nil:
		return err
	}
	return t.update(ctx, b, func(b *raftlogv1.Bake) { b.Phase, b.Image = raftlogv1.Bake_PHASE_READY, image.GetId() })
}

// terminate deletes the baking machine. The control loop then deletes its firewall group.
func (t *site) terminate(ctx context.Context, b *raftlogv1.Bake) error {
	if b.GetLaunch().GetChoice() != nil {
		p, err := t.provider(ctx)
		if err == nil && t.Store.Read().FeatureLevel() >= state.LevelLosses {
			deletion := &raftlogv1.DeleteInstance{Id: b.GetId(), Provider: b.GetProvider()}
			err = t.Commit(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_DeleteInstance{DeleteInstance: deletion}})
		}
		if err == nil {
			err = p.Terminate(ctx, b.GetId(), b.GetProviderId())
		}
		if err != nil {
			return t.unlessHeld(err)
		}
	}
	return t.update(ctx, b, func(b *raftlogv1.Bake) { b.Launch = nil })
}

// unlessHeld returns nil for an error that only asks to wait, and arranges for the next try.
func (t *site) unlessHeld(err error) error {
	if provider.KindOf(err) != provider.Held {
		return err
	}
	t.again(max(retry, provider.AfterOf(err)))
	return nil
}

// obsolete returns why a ready image must go, or "". An old one serves until its successor is ready or has failed.
func (t *site) obsolete(s *state.Snapshot, b *raftlogv1.Bake, need *recipe.Need) string {
	latest, ready := s.BakesOf(t.name, b.GetKey())
	switch {
	case need == nil:
		return unneeded
	case ready != b:
		return "a newer one is ready"
	case t.due(b.GetCreated().AsTime().Add(need.RebakeAfter)) && (need.Recipe == nil || latest.GetFailed()):
		return "it is older than rebakeAfter"
	}
	return ""
}

// clear deletes what exists of a discarded image, once no machine depends on it. On a host, a machine's disk is a layer on its image.
func (t *site) clear(ctx context.Context, s *state.Snapshot, b *raftlogv1.Bake) error {
	layered := spec.OnHost(s.Provider(t.name))
	if t.anyMachine(s, func(m *provisionrv1.Machine) bool {
		launches := m.GetStatus().GetPhase() <= provisionrv1.Phase_PHASE_LAUNCHING
		return m.GetStatus().GetLaunch().GetBakedFrom() == b.GetId() && (layered || launches)
	}) {
		t.again(retry)
		return nil
	}
	// A machine that was never launched was never captured.
	if b.GetProviderId() != "" {
		if err := t.deleteImages(ctx, b); err != nil {
			return t.unlessHeld(err)
		}
	}
	if !b.GetFailed() {
		return t.record(ctx, &raftlogv1.RecordBake{Bake: b, Forget: true})
	}
	return t.update(ctx, b, func(b *raftlogv1.Bake) { b.Phase = raftlogv1.Bake_PHASE_CLEARED })
}

// deleteImages deletes a bake's image, which the provider may not list yet, and any unfinished ones.
func (t *site) deleteImages(ctx context.Context, b *raftlogv1.Bake) error {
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

// sweep deletes the images that no record explains, and discards the records whose image is gone.
func (t *site) sweep(ctx context.Context) error {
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
	// A record precedes its image, so the state must be newer than the list. It may be that of another provider in the same account.
	s := t.Store.Read()
	for _, b := range s.BakesAt(t.name) {
		usable := slices.ContainsFunc(images, func(i *provisionrv1.BakedImage) bool { return i.GetId() == b.GetImage() && i.GetReady() })
		if b.GetPhase() == raftlogv1.Bake_PHASE_READY && !usable && began.Sub(b.GetSince().AsTime()) > listLag {
			if err := t.discard(ctx, b, true, "image "+b.GetImage()+" is gone, or can no longer be used"); err != nil {
				return err
			}
		}
	}
	for _, image := range images {
		if b := s.Bake(image.GetMachine()); b == nil || b.GetPhase() == raftlogv1.Bake_PHASE_CLEARED {
			if err := t.unlessHeld(p.DeleteImage(ctx, image.GetId())); err != nil {
				return err
			}
		}
	}
	return nil
}
