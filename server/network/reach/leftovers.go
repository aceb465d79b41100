package reach

import (
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// RulesOfLastMove returns the rules that a pool's cloud firewall group in one provider and network had while the pool was last moving
// between networks or providers. The cloud keeps those rules until the servers next update or delete the group. The result is nil once
// the records of the machines that the move deleted are gone.
func RulesOfLastMove(s *state.Snapshot, pool *provisionrv1.Pool, provider string, network *provisionrv1.Network) []firewall.Allow {
	v, present := currentView(s, pool, provider, network), s.Places(pool)
	var generations []uint64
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

// FormerAddresses returns the addresses of recently deleted machines that no other machine has now.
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
