package reach

import (
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// RulesOfLastMove returns the rules that a pool's cloud firewall (such as a security group) in one provider and network had while the
// pool was last moving between networks or providers. For example, during a move from network a to b, the firewall in b also allows
// traffic from a. The cloud keeps such rules until the servers next update or delete the firewall.
//
// The rules are reconstructed from the records of the machines that the move deleted, so the result is nil once those records are gone.
func RulesOfLastMove(s *state.Snapshot, pool *provisionrv1.Pool, provider string, network *provisionrv1.Network) []firewall.Allow {
	v, present := currentView(s, pool, provider, network), s.Places(pool)
	var generations []uint64
	// Collect the places (provider and network) that the pool has left, and the generations of the spec that its machines had there.
	for m := range s.MachinesOf(pool.GetMetadata().GetName()) {
		at := state.PlaceOf(m)
		if slices.Contains(present, at) {
			continue
		}
		if !slices.Contains(v.places, at) {
			v.places = append(v.places, at)
		}
		generations = append(generations, max(m.GetStatus().GetProvenGeneration(), m.GetSpec().GetPoolGeneration()))
	}
	if len(generations) == 0 {
		return nil
	}
	slices.Sort(generations)
	views := []view{v}
	for _, generation := range slices.Compact(generations) {
		v.pool = s.PoolAt(pool, generation)
		views = append(views, v)
	}
	return compile(views, 0).Rules
}

// FormerAddresses maps the address of each recorded machine to whether it is unused, that is, whether every machine that had the
// address has been deleted.
func FormerAddresses(s *state.Snapshot) map[netip.Addr]bool {
	former := map[netip.Addr]bool{}
	for m := range s.Machines() {
		status := m.GetStatus()
		for _, text := range []string{status.GetAddress(), status.GetAddress6(), status.GetPublicAddress()} {
			if address, err := netip.ParseAddr(text); err == nil {
				free, seen := former[address]
				former[address] = (free || !seen) && status.GetPhase() == provisionrv1.Phase_PHASE_GONE
			}
		}
	}
	return former
}
