package desired

import (
	"encoding/binary"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxUpdateBytes limits the size of the membership changes in one incremental update. Larger changes are sent as whole components.
	maxUpdateBytes = 4 << 20
	// maxDifferences bounds the differences that are remembered for one version of a pool's shared components. The machines in a
	// batch may have any version since the previous batch.
	maxDifferences = 512
)

// difference is the set of changes between two versions of the rosters (the pools' member lists) in a desired state. It is immutable.
type difference struct {
	members []*agentv1.MemberUpdate
	size    int
	// affectsNames is set if a member that has an address, and so appears in DNS, has changed.
	affectsNames bool
}

// differences caches the difference from each earlier version of the rosters, keyed by their digests, because most machines of a pool
// need the same difference.
type differences struct {
	mu    sync.Mutex
	known map[string]*difference
}

// diffSince returns how the membership differs from an earlier one.
func (c *sharedState) diffSince(before *sharedState) *difference {
	key := make([]byte, 0, 64)
	for _, r := range before.rosters {
		key = binary.BigEndian.AppendUint64(key, r.Digest)
	}
	c.differences.mu.Lock()
	defer c.differences.mu.Unlock()
	if d := c.differences.known[string(key)]; d != nil {
		return d
	}
	d := &difference{}
	for _, r := range c.rosters {
		d.add(before.roster(r.Pool), r)
	}
	for _, r := range before.rosters {
		if c.roster(r.Pool) == nil {
			d.add(r, &roster.Roster{Pool: r.Pool})
		}
	}
	if c.differences.known == nil || len(c.differences.known) == maxDifferences {
		c.differences.known = map[string]*difference{}
	}
	c.differences.known[string(key)] = d
	return d
}

func (c *sharedState) roster(pool string) *roster.Roster {
	if i := slices.IndexFunc(c.rosters, func(r *roster.Roster) bool { return r.Pool == pool }); i >= 0 {
		return c.rosters[i]
	}
	return nil
}

// add adds the change of one pool. before is nil if the machine did not know the pool.
func (d *difference) add(before, after *roster.Roster) {
	if before == nil {
		before = &roster.Roster{}
	}
	if before.Digest == after.Digest {
		return
	}
	changes, named := roster.Diff(before.Members, after.Members)
	body, _ := proto.Marshal(changes) // The roster has encoded these members.
	d.members = append(d.members, &agentv1.MemberUpdate{Pool: after.Pool, Digest: after.Digest, Changes: body})
	d.size, d.affectsNames = d.size+len(body), d.affectsNames || named
}

// NeedsSending reports whether c must be sent to an agent whose last state was before, which may be nil. Two kinds of change need no
// message: a new generation number with the same content, and a change to a pool member that has no address and that the machine does
// not depend on.
func (c *State) NeedsSending(before *State) bool {
	if before == c {
		return false
	}
	if c.Reconfigures(before) {
		return true
	}
	return before.common != c.common && c.common.diffSince(before.common).affectsNames
}

// Reconfigures reports whether going from before, which may be nil, to c changes more than the DNS names that the agent answers.
func (c *State) Reconfigures(before *State) bool {
	if before == nil || before.hash != c.hash || before.wait != c.wait || !samePart(before.own, c.own) {
		return true
	}
	return before.hold != c.hold && !proto.Equal(before.hold, c.hold)
}

// Update returns an incremental update from before to c: the changed components, and the message to send after them. The message is nil
// if the agent needs a whole [State.Desired] instead.
func (c *State) Update(before *State) (components []*agentv1.Component, u *agentv1.Update) {
	was, is, d := before.settings(), c.settings(), c.common.diffSince(before.common)
	// The number of settings changes when the machine joins or leaves a VPN.
	if len(was) != len(is) || d.size > maxUpdateBytes {
		return nil, nil
	}
	u = &agentv1.Update{PoolGeneration: c.generation, Wait: c.wait, Hold: c.hold, Members: d.members}
	if before.hash != c.hash {
		u.Hash = c.rawHash()
	}
	for i, p := range is {
		if !samePart(was[i], p) {
			u.Components = append(u.Components, p.Ref)
			components = append(components, &agentv1.Component{Hash: p.Ref.Hash, Body: p.Body})
		}
	}
	return components, u
}
