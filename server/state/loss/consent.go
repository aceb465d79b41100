package loss

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// Kind is a way in which a change of a pool loses data: by removing a slot, replacing its machine, or leaving a disk behind.
type Kind = provisionrv1.Consent_Kind

// Short names of the kinds.
const (
	Remove    = provisionrv1.Consent_KIND_REMOVE
	Replace   = provisionrv1.Consent_KIND_REPLACE
	LeaveDisk = provisionrv1.Consent_KIND_LEAVE_DISK
)

// Allow adds a consent to consents. A consent is a stored approval that one generation (version) of a pool may cause one kind of loss
// in a slot. For example, when a user confirms a plan that replaces db-2, a consent of kind Replace is stored for slot 2. permission
// records who or what gave the approval.
func Allow(consents *provisionrv1.Consents, kind Kind, permission provisionrv1.Permission, generation uint64, slot uint32) {
	i := slices.IndexFunc(consents.Given, func(c *provisionrv1.Consent) bool {
		return c.Kind == kind && c.Permission == permission && c.Generation == generation
	})
	if i < 0 {
		i = len(consents.Given)
		consents.Given = append(consents.Given, &provisionrv1.Consent{Kind: kind, Permission: permission, Generation: generation})
	}
	if at, found := slices.BinarySearch(consents.Given[i].Slots, slot); !found {
		consents.Given[i].Slots = slices.Insert(consents.Given[i].Slots, at, slot)
	}
}

// consentIn returns the permission with which a revision's consents approve a kind of loss for a machine, or [None]. Except for Remove,
// a consent covers only machines that were created before its generation.
func consentIn(s *state.Snapshot, r *provisionrv1.Revision, kind Kind, m *provisionrv1.Machine) provisionrv1.Permission {
	// A machine that was readopted after a restore of the cluster may differ from its generation although nobody has approved a change.
	readopted := m.GetStatus().GetComparison() != nil && m.GetSpec().GetPoolGeneration() >= r.GetGeneration()
	if s.Replays(replay.MissingConsentsPermitAll) && r.GetConsents() == nil && (kind == Remove || !readopted) {
		return provisionrv1.Permission_PERMISSION_PLAN
	}
	for _, c := range r.GetConsents().GetGiven() {
		_, named := slices.BinarySearch(c.GetSlots(), m.GetSpec().GetIndex())
		if named && c.GetKind() == kind && (kind == Remove || m.GetSpec().GetPoolGeneration() < c.GetGeneration()) {
			return c.GetPermission()
		}
	}
	return None
}
