package roster

import (
	"cmp"
	"net/netip"
	"slices"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The functions of this file select, from a list sorted by index, the members that a machine depends on. The agent acts on their result
// and the server hashes it, so the two agree on which changes need a converge run.

const (
	// In a pool of up to AllPeers machines, each probes all others. In a larger one, each probes RingPeers.
	AllPeers  = 20
	RingPeers = 4
	// maxDialed bounds how many machines of another pool a service waits for.
	maxDialed = 16
)

// Find returns the position of an index in members, or where it would be.
func Find(members []*agentv1.Member, index uint32) (int, bool) {
	if at := int(index) - 1; at >= 0 && at < len(members) && members[at].Index == index {
		return at, true // Most pools have no gaps.
	}
	return slices.BinarySearchFunc(members, index, func(m *agentv1.Member, index uint32) int { return cmp.Compare(m.Index, index) })
}

// AppendPeers appends the members that a machine probes, of those with a machine and an address: all others in a small pool, or else its
// successors in the ring of slots, which gives every machine the same number of observers.
func AppendPeers(to, members []*agentv1.Member, index uint32, machineID string) []*agentv1.Member {
	start, _ := Find(members, index)
	had := len(to)
	for i := range members {
		if m := members[(start+i)%len(members)]; m.MachineId != "" && m.MachineId != machineID && m.Address != "" {
			if to = append(to, m); len(to)-had == AllPeers {
				return to[:had+RingPeers]
			}
		}
	}
	slices.SortFunc(to[had:], func(a, b *agentv1.Member) int { return cmp.Compare(a.Index, b.Index) })
	return to
}

// HasRing reports whether there are so many machines with an address that each probes only its successors.
func HasRing(members []*agentv1.Member) bool {
	probed := 0
	for _, m := range members {
		if m.MachineId != "" && m.Address != "" {
			if probed++; probed > AllPeers {
				return true
			}
		}
	}
	return false
}

// Predecessor returns the staying member with the next lower index, or nil.
func Predecessor(members []*agentv1.Member, index uint32) *agentv1.Member {
	at, _ := Find(members, index)
	for _, m := range slices.Backward(members[:at]) {
		if !m.Leaving {
			return m
		}
	}
	return nil
}

// Dialed returns the members of another pool that a service waits for: those with the lowest numbers.
func Dialed(members []*agentv1.Member) []*agentv1.Member {
	return members[:min(len(members), maxDialed)]
}

// Listed reports whether a machine's firewall lists its pool's members as observers. In a large pool, the ranges of the pool's networks
// stand for them if they hold them all.
func Listed(members []*agentv1.Member, cidrs ...string) bool {
	return len(members) <= AllPeers || slices.ContainsFunc(members, Outside(cidrs...))
}

// Listed is [Listed] for the roster's members. It reads only the chunks that have changed since it was last given the same ranges.
func (r *Roster) Listed(cidrs ...string) bool {
	outside := Outside(cidrs...)
	for _, c := range r.chunks {
		if known := c.within.Load(); known != nil && slices.Equal(*known, cidrs) {
			continue
		}
		if slices.ContainsFunc(c.members, outside) {
			return true
		}
		c.within.Store(new(slices.Clone(cidrs)))
	}
	return len(r.Members) <= AllPeers
}

// Outside returns a function that reports whether a member, which may be nil, has an address outside all of some ranges.
func Outside(cidrs ...string) func(*agentv1.Member) bool {
	var networks []netip.Prefix
	for _, cidr := range cidrs {
		network, _ := netip.ParsePrefix(cidr) // The zero value contains nothing.
		networks = append(networks, network)
	}
	outside := func(text string) bool {
		if text == "" {
			return false // The error would cost more than an address, for each empty slot.
		}
		address, err := netip.ParseAddr(text)
		return err == nil && !slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(address) })
	}
	return func(m *agentv1.Member) bool {
		return outside(m.GetAddress()) || len(m.GetOtherAddresses()) > 0 && outside(m.OtherAddresses[0])
	}
}

// Moving returns the member at an index if its slot has other machines, or else nil.
func Moving(members []*agentv1.Member, index uint32) *agentv1.Member {
	if at, ok := Find(members, index); ok && len(members[at].OtherAddresses) > 0 {
		return members[at]
	}
	return nil
}
