package state

import (
	"slices"

	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// WithAddedRecords returns the DNS zone that applying wanted would store. "Added" records are those that were created with the
// PutRecord API instead of a manifest. An added record is preserved if wanted omits it. If wanted lists it, the manifest owns it from
// then on.
//
// If wanted has a metadata version, it is an edit of the stored zone, whose author has seen every record. Omitted records are then
// deleted, and listed records keep their owner.
func (s *Snapshot) WithAddedRecords(wanted *provisionrv1.Zone) *provisionrv1.Zone {
	name := wanted.GetMetadata().GetName()
	added := slices.Concat(s.Zone(name).GetAddedRecords(), wanted.GetAddedRecords())
	if len(added) == 0 || wanted.GetSpec() == nil {
		return wanted
	}
	slices.Sort(added)
	added = slices.Compact(added)
	listed := map[string]bool{}
	for _, r := range wanted.GetSpec().GetRecords() {
		listed[r.GetName()] = true
	}
	zone := WithoutRecords(wanted)
	zone.Spec.Records = slices.Clone(wanted.GetSpec().GetRecords())
	if wanted.GetMetadata().GetVersion() != nil {
		zone.AddedRecords = slices.DeleteFunc(added, func(name string) bool { return !listed[name] })
		return zone
	}
	zone.AddedRecords = slices.DeleteFunc(added, func(name string) bool { return listed[name] })
	for r := range s.Records(name).All() {
		if IsAddedRecord(zone, r.GetName()) {
			zone.Spec.Records = append(zone.Spec.Records, r)
		}
	}
	return zone
}

// IsAddedRecord reports whether a zone's record was written by PutRecord, rather than by a manifest.
func IsAddedRecord(zone *provisionrv1.Zone, name string) bool {
	_, found := slices.BinarySearch(zone.GetAddedRecords(), name)
	return found
}

// OwnersUnknown reports whether a zone may have records that were added through the API under [replay.AddedRecordsUnmarked], which look like
// those of its manifest. The zone may be nil.
func (s *Snapshot) OwnersUnknown(zone *provisionrv1.Zone) bool {
	switch {
	case zone == nil, !s.Replays(replay.ZonesHaveNoAge):
		return zone.GetOwnersUnknown()
	case s.Replays(replay.AddedRecordsUnmarked):
		return true
	}
	// The zone is that old if the feature level has risen since its creation. If the history begins later, it may be.
	events, created := s.meta.events, zone.GetMetadata().GetCreated().AsTime()
	if len(events) == MaxEvents && events[0].GetTime().AsTime().After(created) {
		return true
	}
	return slices.ContainsFunc(events, func(e *provisionrv1.Event) bool {
		return event.FeatureLevelRaised.Is(e) && e.GetTime().AsTime().After(created)
	})
}
