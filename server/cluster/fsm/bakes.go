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

// recordBake stores or deletes a bake, which is the record of building a machine image on a temporary machine. It fails if the record
// has changed since the caller read it.
func (a *applier) recordBake(c *raftlogv1.RecordBake) *errs.Error {
	b := proto.CloneOf(c.GetBake())
	present := a.Bake(b.GetId())
	switch {
	case b.GetRevision() != present.GetRevision() || b.GetPhase() < present.GetPhase():
		return errs.New(errs.Conflict, "bake %s has changed since it was read", clip(b.GetId(), maxName))
	case present == nil && c.GetForget():
		return nil
	case present == nil:
		if err := a.admitBake(b); err != nil {
			return err
		}
	}
	// Forget deletes the record, while CLEARED keeps it. Either way, the image has been deleted.
	if deleted := c.GetForget() || b.GetPhase() == raftlogv1.Bake_PHASE_CLEARED; deleted && present.GetImage() != "" {
		a.record(event.ImageDeleted.New(b.GetPool(),
			fmt.Sprintf("image %s at provider %s was deleted: %s", present.GetImage(), b.GetProvider(), b.GetReason())))
		b.Image = ""
	}
	if c.GetForget() {
		a.forgetBake(present)
	} else {
		a.putBake(present, b)
	}
	return nil
}

// admitBake checks a new bake, and gives its machine an address in a managed network.
func (a *applier) admitBake(b *raftlogv1.Bake) *errs.Error {
	if err := rules.Name("bake", b.GetId()); err != nil {
		return err
	}
	switch {
	case a.Provider(b.GetProvider()) == nil:
		return rules.NotFound("provider", b.GetProvider())
	case atLimit(a.Bakes(), maxObjects):
		return errTableFull("bakes", maxObjects)
	}
	b.Created, b.Key = a.now, state.SafeKey(b.GetKey())
	network := a.Network(b.GetLaunch().GetNetwork())
	if b.GetLaunch() == nil || !network.GetSpec().GetManaged() {
		return nil
	}
	address, err := a.assignAddress(network, b.GetId())
	b.Launch.Address = address
	return err
}

// putBake stores the next version of a bake. present is nil for the first.
func (a *applier) putBake(present, b *raftlogv1.Bake) {
	b.Revision, b.Reason = b.GetRevision()+1, clip(b.GetReason(), maxMessage)
	if b.GetPhase() != raftlogv1.Bake_PHASE_INSTALLING {
		b.Recipe = nil
	}
	// Without a launch request, the bake has no temporary machine that needs an address.
	if b.GetLaunch() == nil {
		a.releaseAddresses(b.GetId())
	}
	if b.GetPhase() != present.GetPhase() {
		b.Since = a.now
	}
	switch at := " at provider " + b.GetProvider(); {
	case b.GetFailed() && !present.GetFailed():
		b.Failures++
		a.record(event.BakeFailed.New(b.GetPool(), "machines"+at+" get no new image for now: "+b.GetReason()))
	case b.GetPhase() == present.GetPhase():
	case b.GetPhase() == raftlogv1.Bake_PHASE_INSTALLING:
		a.record(event.ImageBaking.New(b.GetPool(), "machine "+b.GetId()+at+" bakes an image"))
	case b.GetPhase() == raftlogv1.Bake_PHASE_READY:
		a.record(event.ImageBaked.New(b.GetPool(), state.BakedImage(b)))
	}
	a.Put(b)
}

func (a *applier) forgetBake(b *raftlogv1.Bake) {
	a.releaseAddresses(b.GetId())
	a.Delete(b)
}

// forgetBakes drops the bakes of a provider that is deleted or lost.
func (a *applier) forgetBakes(provider string) {
	for _, b := range a.BakesAt(provider) {
		a.forgetBake(b)
	}
}

// refuseIfHasImages refuses to change a setting that locates a provider's machines, such as its region, while the provider has baked
// images, because they could not be found afterwards.
func (a *applier) refuseIfHasImages(provider, what string) *errs.Error {
	for _, b := range a.BakesAt(provider) {
		if b.GetPhase() != raftlogv1.Bake_PHASE_CLEARED {
			return errs.New(errs.Conflict, "%s of provider %s cannot change: it has the baked image of pool %s", what, provider, b.GetPool()).
				WithHint("set bake: false in its pools, and wait for the event ImageDeleted")
		}
	}
	return nil
}

// checkBaked refuses a launch from an image that was discarded meanwhile, and so may be deleted at any moment.
func (a *applier) checkBaked(launch *provisionrv1.LaunchRequest) *errs.Error {
	if id := launch.GetBakedFrom(); id != "" && a.Bake(id).GetPhase() != raftlogv1.Bake_PHASE_READY {
		return errs.New(errs.Conflict, "image %s is not used any more", launch.GetChoice().GetImage())
	}
	return nil
}

// distrustImage discards the baked image of a machine that has failed to come up, so that its replacement gets the base image. The
// image may not be at fault, but discarding a good image only loses time.
func (a *applier) distrustImage(m *provisionrv1.Machine) {
	present := a.Bake(m.GetStatus().GetLaunch().GetBakedFrom())
	if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_FAILED || present.GetPhase() != raftlogv1.Bake_PHASE_READY {
		return
	}
	b := proto.CloneOf(present)
	b.Phase, b.Failed = raftlogv1.Bake_PHASE_DISCARDED, true
	b.Reason = fmt.Sprintf("%s failed after it was launched from image %s: %s", m.GetSpec().GetSlot(), b.GetImage(), m.GetStatus().GetReason())
	a.putBake(present, b)
}
