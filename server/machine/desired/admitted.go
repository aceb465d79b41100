package desired

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// networks are the ranges of a pool's networks as one of its machines sees them. own may be "", and others are sorted.
type networks struct {
	own    string
	others []string
}

func (n networks) all() []string {
	if n.own == "" {
		return n.others
	}
	return append([]string{n.own}, n.others...)
}

// networks returns those that one generation of a pool names, and those that the pool has machines in. So a move opens nothing on the old
// machines before its first replacement exists.
func (v *view) networks(p *provisionrv1.Pool, own string) networks {
	n := networks{own: own}
	if v.s.FeatureLevel() < state.LevelMoves {
		return n
	}
	for _, at := range append(v.s.NamedPlaces(p), v.s.OccupiedPlaces(p.GetMetadata().GetName())...) {
		if cidr := v.s.Network(at.Network).GetSpec().GetCidr(); cidr != "" && cidr != own {
			n.others = append(n.others, cidr)
		}
	}
	slices.Sort(n.others)
	n.others = slices.Compact(n.others)
	return n
}

// otherAddresses returns the addresses of the machines that firewalls admit beside a slot's holder, which may be nil: those in another
// place, and those that need their peers to drain. A replacement in the holder's own place stays out, because its services already run under
// the holder's identity.
func (v *view) otherAddresses(slot *provisionrv1.Slot, holder *provisionrv1.Machine) (all []string) {
	if v.s.FeatureLevel() < state.LevelMoves {
		return nil
	}
	for m := range v.s.MachinesAt(slot.GetPool(), slot.GetIndex()) {
		if m.GetMetadata().GetName() == slot.GetHolder() || !admissible(m) {
			continue
		}
		moves := holder != nil && state.PlaceOf(m) != state.PlaceOf(holder)
		backsUp := m.GetStatus().GetLastBackup().GetDraining() // Its repository may be in another pool.
		if moves || drains(m) && (backsUp || v.s.Pool(slot.GetPool()).GetSpec().GetRollout().GetMustDrain()) {
			for _, address := range dnszone.Addresses(v.s, m) {
				all = append(all, address.String())
			}
		}
	}
	return all
}

// occupies reports whether a machine, which may be nil, counts for [state.Snapshot.OccupiedPlaces].
func occupies(m *provisionrv1.Machine) bool {
	return m != nil && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE
}

// admissible reports whether a machine may be admitted without holding its slot.
func admissible(m *provisionrv1.Machine) bool {
	return occupies(m) && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_FAILED && m.GetStatus().GetQuarantined() == ""
}

func drains(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DRAINING
}
