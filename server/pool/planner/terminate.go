package planner

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// terminate repeats the Terminate call until the machine is absent from a complete list of instances, and then marks it gone. The list
// must have started after the call, and after the last moment at which a launch could still take effect.
//
// For example, if a launch call timed out at 3:00 and the provider's lists may lag by a minute, only a list that started at 3:01 or
// later proves that the call created no instance.
func (p *planner) terminate(m *provisionrv1.Machine) {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	// No launch was ever committed, so there can be no instance.
	if status.GetLaunch() == nil {
		p.move(m, gone, status.GetReason(), time.Time{})
		return
	}
	listing := p.Listings[m.GetSpec().GetProvider()]
	if !listing.Complete {
		p.showProviderOutage(m)
		return
	}
	if p.awaitsBalancerDrain(m) {
		return
	}
	terminatedAt := p.memoryOf(id).Terminated
	_, listed := listing.Instances[id]
	// Call Terminate if no call has succeeded yet, or if a list that began after the last call still shows the instance.
	if terminatedAt.IsZero() || listed && listing.Started.After(terminatedAt) {
		p.add(Action{Op: Terminate, Machine: id, Provider: m.GetSpec().GetProvider(), ProviderID: status.GetProviderId()})
		return
	}
	// The list predates the call and proves nothing. A later plan continues with a newer list.
	if listed || !listing.Started.After(terminatedAt) {
		return
	}
	last := p.lastLaunch(m)
	if !last.IsZero() {
		if final := last.Add(listing.Capabilities.SettleWindow); !p.due(final) || listing.Started.Before(final) {
			return
		}
	}
	set := SetPhase(m, gone, baseReason(m), time.Time{})
	set.AbsentSince = timestamppb.New(listing.Started)
	p.setPhase(set)
}

// lastLaunch returns the latest time at which a launch call for m could still create an instance, or zero if none can.
//
// If this leader made all the attempts (OwnLaunch), it knows when they ended. Otherwise a former leader may have calls in flight, even
// after a later attempt has succeeded. Two facts bound those calls: none starts after the machine has left the launching phase, and
// none outlasts LaunchTimeout.
func (p *planner) lastLaunch(m *provisionrv1.Machine) time.Time {
	status := m.GetStatus()
	known := p.memoryOf(m.GetMetadata().GetName())
	switch hasInstanceID := status.GetProviderId() != ""; {
	// This leader saw the launch succeed, and no other server made a call.
	case hasInstanceID && known.OwnLaunch:
		return time.Time{}
	case hasInstanceID && status.GetAttempt() <= 1:
		// The provider's API is eventually consistent, and only the server that launched the instance can compensate for that.
		return status.GetLaunchedAt().AsTime()
	case known.OwnLaunch:
		return known.LaunchEnded
	case hasInstanceID:
		// The calls of earlier attempts began before the last one was committed.
		return status.GetLaunchedAt().AsTime().Add(LaunchTimeout)
	}
	// No instance is recorded, and a former leader may have begun a call until the machine entered its current phase.
	return status.GetSince().AsTime().Add(LaunchTimeout)
}

// LiveRecord reports whether the record exists and is not gone, so that its instance is no orphan.
func LiveRecord(m *provisionrv1.Machine) bool { return m != nil && m.GetStatus().GetPhase() != gone }
