package desired

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// networkRanges lists the CIDR ranges of a pool's networks, for the firewall rules of one of its machines. own is the range of that
// machine's network and may be empty. others is sorted.
type networkRanges struct {
	own    string
	others []string
}

func (n networkRanges) all() []string {
	if n.own == "" {
		return n.others
	}
	return append([]string{n.own}, n.others...)
}

// networks returns the ranges of the networks that the given generation of a pool names, or in which the pool has machines. When a pool
// moves to another network, the old machines therefore do not admit that network until the first replacement exists.
func (v *view) networks(p *provisionrv1.Pool, own string) networkRanges {
	n := networkRanges{own: own}
	for _, at := range append(v.s.NamedPlaces(p), v.s.OccupiedPlaces(p.GetMetadata().GetName())...) {
		if cidr := v.s.Network(at.Network).GetSpec().GetCidr(); cidr != "" && cidr != own {
			n.others = append(n.others, cidr)
		}
	}
	slices.Sort(n.others)
	n.others = slices.Compact(n.others)
	return n
}

// otherAddresses returns the extra addresses that peers' firewalls must allow for a slot while its machine is being replaced. holder is
// the slot's current machine and may be nil. Another machine of the slot is included if:
//
//   - it is in a different provider or network than holder, as during a move;
//
//   - it stands by for holder's data; or
//
//   - it is draining and still needs its peers, for a last backup or because the pool must drain it (rollout.mustDrain).
//
// Any other replacement in holder's own provider and network is not included, because its services already run under holder's identity.
func (v *view) otherAddresses(slot *provisionrv1.Slot, holder *provisionrv1.Machine) (all []string) {
	for m := range v.s.MachinesAt(slot.GetPool(), slot.GetIndex()) {
		if m.GetMetadata().GetName() == slot.GetHolder() || !admissible(m) {
			continue
		}
		moves := holder != nil && state.PlaceOf(m) != state.PlaceOf(holder)
		backsUp := m.GetStatus().GetLastBackup().GetDraining() // Its repository may be in another pool.
		needsPeers := isDraining(m) && (backsUp || v.s.MustDrain(v.s.Pool(slot.GetPool())))
		standsBy := m.GetMetadata().GetName() == slot.GetHeir() && m.GetStatus().GetStandby() != nil
		if moves || standsBy || needsPeers {
			for _, address := range dnszone.Addresses(v.s, m) {
				all = append(all, address.String())
			}
		}
	}
	return all
}

// occupiesPlace reports whether [state.Snapshot.OccupiedPlaces] includes the provider and network of m, which may be nil.
func occupiesPlace(m *provisionrv1.Machine) bool {
	return m != nil && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE
}

// admissible reports whether firewalls may admit a machine that is not the current machine of its slot.
func admissible(m *provisionrv1.Machine) bool {
	return occupiesPlace(m) && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_FAILED && m.GetStatus().GetQuarantined() == ""
}

func isDraining(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DRAINING
}
