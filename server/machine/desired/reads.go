package desired

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/roster"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/sites"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// reads says which members the resources and proofs of a pool's machines depend on, beside each machine's neighbours.
type reads struct {
	// pools are the pools that are referred to in any way, the own among them, in order.
	pools []string
	// Of those, whole are read entirely, and dialed are waited for. slots are named one by one.
	whole, dialed, slots map[string]bool
	// firewall is set if machines have one.
	firewall bool
}

func readsOf(c *agentv1.PoolComponent, spec *provisionrv1.PoolSpec) reads {
	r := reads{
		pools: []string{c.GetName()}, whole: map[string]bool{}, dialed: map[string]bool{}, slots: map[string]bool{},
		firewall: c.GetFirewall().GetEnabled(),
	}
	add := func(to map[string]bool, pools ...string) {
		for _, pool := range pools {
			to[pool], r.pools = true, append(r.pools, pool)
		}
	}
	for _, rule := range slices.Concat(c.GetFirewall().GetRules(), c.GetFirewall().GetEgress()) {
		add(r.whole, rule.GetPools()...)
		for _, slot := range rule.GetMachines() {
			if i := strings.LastIndexByte(slot, '-'); i > 0 {
				r.slots[slot], r.pools = true, append(r.pools, slot[:i])
			}
		}
	}
	for _, s := range c.GetServices() {
		for _, w := range s.GetWaitFor() {
			if w.GetPool() != c.GetName() { // In its own pool, a machine waits for a neighbour.
				add(r.dialed, w.GetPool())
			}
		}
	}
	for _, site := range sites.Templates(spec) {
		add(r.whole, tmpl.Pools(site.Text)...)
		if tmpl.ReadsMembers(site.Text) {
			add(r.whole, c.GetName())
		}
	}
	if len(c.GetProfiles()) > 0 {
		add(r.whole, r.pools...) // Hadoop's proofs resolve every member.
	}
	slices.Sort(r.pools)
	r.pools = slices.Compact(r.pools)
	return r
}

// of returns the members of a roster that all machines of a pool in a network read, or true if they read all. They do in a small pool,
// where each probes every other.
func (r reads) of(members *roster.Roster, pool string, in networks) (some []*agentv1.Member, all bool) {
	own := members.Pool == pool
	if r.whole[members.Pool] || own && (len(members.Members) <= roster.AllPeers || r.firewall && members.Listed(in.all()...)) {
		return nil, true
	}
	if r.dialed[members.Pool] {
		some = slices.Clone(roster.Dialed(members.Members))
	}
	if len(r.slots) == 0 {
		return some, false
	}
	for _, m := range members.Members {
		if r.slots[m.Name] {
			some = append(some, m)
		}
	}
	return some, false
}

// namesSlotOf reports whether a slot of a pool is named. The slot need not exist.
func (r reads) namesSlotOf(pool string) bool {
	for slot := range r.slots {
		if of, _ := state.SplitSlot(slot); of == pool {
			return true
		}
	}
	return false
}

// appendNeighbours appends the members that one machine of a pool probes or waits for, and its own while its slot moves.
// [State.Neighbourhood] relies on this order.
func appendNeighbours(to, members []*agentv1.Member, index uint32, machineID string) []*agentv1.Member {
	to = append(roster.AppendPeers(to, members, index, machineID), roster.Predecessor(members, index))
	if own := roster.Moving(members, index); own != nil {
		to = append(to, own)
	}
	return to
}

// appendMembers appends the input of members, which may be nil, to the hash of a desired state.
func appendMembers(to []byte, members []*agentv1.Member) []byte {
	for _, m := range members {
		var body []byte
		if m != nil {
			body, _ = proto.MarshalOptions{Deterministic: true}.Marshal(roster.Bare(m)) // Its roster has encoded it.
		}
		to = protowire.AppendBytes(to, body)
	}
	return to
}
