package loss

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Kind is what a change of a pool does to a slot.
type Kind = provisionrv1.Consent_Kind

// Short names of the kinds.
const (
	Remove    = provisionrv1.Consent_KIND_REMOVE
	Replace   = provisionrv1.Consent_KIND_REPLACE
	LeaveDisk = provisionrv1.Consent_KIND_LEAVE_DISK
)

// Allow adds the consent to a kind of loss in one slot, given for a generation.
func Allow(to *provisionrv1.Consents, kind Kind, permission provisionrv1.Permission, generation uint64, slot uint32) {
	i := slices.IndexFunc(to.Given, func(c *provisionrv1.Consent) bool {
		return c.Kind == kind && c.Permission == permission && c.Generation == generation
	})
	if i < 0 {
		i, to.Given = len(to.Given), append(to.Given, &provisionrv1.Consent{Kind: kind, Permission: permission, Generation: generation})
	}
	if at, found := slices.BinarySearch(to.Given[i].Slots, slot); !found {
		to.Given[i].Slots = slices.Insert(to.Given[i].Slots, at, slot)
	}
}

// consentIn returns the permission that a revision has for a kind of loss of a machine, or [None].
func consentIn(r *provisionrv1.Revision, kind Kind, m *provisionrv1.Machine) provisionrv1.Permission {
	// A machine that was taken back after a restore may differ from a generation without any change having been accepted.
	takenBack := m.GetStatus().GetComparison() != nil && m.GetSpec().GetPoolGeneration() >= r.GetGeneration()
	if r.GetConsents() == nil && (kind == Remove || !takenBack) {
		return provisionrv1.Permission_PERMISSION_PLAN // An earlier release accepted the change, which must go on after the upgrade.
	}
	for _, c := range r.GetConsents().GetGiven() {
		_, named := slices.BinarySearch(c.GetSlots(), m.GetSpec().GetIndex())
		if named && c.GetKind() == kind && (kind == Remove || m.GetSpec().GetPoolGeneration() < c.GetGeneration()) {
			return c.GetPermission()
		}
	}
	return None
}
