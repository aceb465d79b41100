package desired

import (
	"math"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Audience decides which machines must hear of a change without waiting for a batch. A machine's copy of its pool may lack a name,
// because its agent then asks for it. The copy must never give a wrong answer.
//
// The zero value is ready. It must be given every [Changes] in order, by one goroutine.
type Audience struct {
	pools map[string]announced
}

// announced is what an Audience remembers of a pool.
type announced struct {
	members []*agentv1.Member
	// sharedRank is the highest rank that the shared names in any machine's copy may list.
	sharedRank uint64
}

// Split divides the changed pools. The urgent ones concern every machine whose state [State.Reads] them. The others come with the sorted
// indexes of their changed members, and concern only the states for which [State.ReadsMembers] or [State.IsNeighbour] is true.
func (a *Audience) Split(c *Compiler, s *state.Snapshot, changes Changes) (urgent map[string]bool, others map[string][]uint32) {
	if a.pools == nil || changes.Everyone {
		a.pools = map[string]announced{}
	}
	urgent, others = map[string]bool{}, map[string][]uint32{}
	for pool := range changes.Pools {
		r, err := c.roster(s, pool)
		if err != nil || !roster.HasRing(r.Members) {
			urgent[pool] = true
			delete(a.pools, pool)
			continue
		}
		before, known := a.pools[pool]
		if known && !changes.reconfigured[pool] {
			if indexes, canWait := before.compare(r.Members, occupiedRanges(s, pool)); canWait {
				a.pools[pool] = announced{r.Members, before.sharedRank}
				if len(indexes) > 0 {
					others[pool] = indexes
				}
				continue
			}
		}
		urgent[pool], a.pools[pool] = true, announced{r.Members, sharedRank(r.Members)}
	}
	return urgent, others
}

// compare returns the indexes of the members that have changed, or false if one of the changes cannot wait.
func (a announced) compare(members []*agentv1.Member, cidrs []string) (indexes []uint32, canWait bool) {
	outside := roster.Outside(cidrs...)
	for was, is := range roster.Pairs(a.members, members) {
		wrongAnswer := was.GetAddress() != "" && !roster.SameNames(was, is)
		leavesSharedNames := was.GetReady() && !is.GetReady() && zone.Rank(was.Name) <= a.sharedRank
		extendsSharedNames := is.GetReady() && !was.GetReady() && a.sharedRank == math.MaxUint64
		changesFirewalls := outside(is) || !slices.Equal(was.GetOtherAddresses(), is.GetOtherAddresses())
		// Agents ask only for names that look like those of their peers.
		unusualName := is.GetAddress() != "" && !strings.HasPrefix(is.Fqdn, is.Name+".")
		if wrongAnswer || leavesSharedNames || extendsSharedNames || changesFirewalls || unusualName {
			return nil, false
		}
		indexes = append(indexes, max(was.GetIndex(), is.GetIndex()))
	}
	return indexes, true
}

// sharedRank returns the highest rank that a pool's shared names list, or the highest possible one if they have room for more members.
func sharedRank(members []*agentv1.Member) uint64 {
	var ranks []uint64
	for _, m := range members {
		if m.Ready {
			ranks = append(ranks, zone.Rank(m.Name))
		}
	}
	if len(ranks) < zone.MaxShared {
		return math.MaxUint64
	}
	slices.Sort(ranks)
	return ranks[zone.MaxShared-1]
}

// occupiedRanges returns the ranges of the networks that a pool has machines in.
func occupiedRanges(s *state.Snapshot, pool string) (cidrs []string) {
	for _, at := range s.OccupiedPlaces(pool) {
		cidrs = append(cidrs, s.Network(at.Network).GetSpec().GetCidr())
	}
	return cidrs
}

// roster returns the members of a pool, which need not exist.
func (c *Compiler) roster(s *state.Snapshot, pool string) (*roster.Roster, error) {
	if s.Pool(pool) == nil {
		return &roster.Roster{}, nil // The view would keep an entry for ever.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.viewOf(s).roster(pool)
}

// ReadsMembers reports whether the state may depend on more members of some pools than the machine's neighbours. A nil state may.
func (c *State) ReadsMembers(pools map[string]bool) bool {
	if c == nil {
		return true
	}
	if inVpn := len(c.common.settings) > 1; inVpn || c.common.namesPeers {
		return c.Reads(pools)
	}
	return slices.ContainsFunc(c.common.rosters, func(r *roster.Roster) bool { return r != c.common.ring && pools[r.Pool] })
}

// IsNeighbour reports whether one of the sorted indexes of the machine's pool lies between its predecessor and the last peer that it probes.
func (c *State) IsNeighbour(changed map[string][]uint32) bool {
	if c == nil || c.common.ring == nil {
		return false
	}
	indexes := changed[c.common.ring.Pool]
	if len(indexes) == 0 || len(c.neighbours) <= roster.RingPeers {
		return len(indexes) > 0
	}
	first, last := c.neighbours[roster.RingPeers].GetIndex(), c.neighbours[roster.RingPeers-1].GetIndex()
	at, _ := slices.BinarySearch(indexes, first)
	if wraps := last < c.index; wraps {
		return at < len(indexes) || indexes[0] <= last
	}
	return at < len(indexes) && indexes[at] <= last
}
