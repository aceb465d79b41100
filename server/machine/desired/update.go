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
	// maxUpdate bounds the changes of members in one update, in bytes. More are sent as components.
	maxUpdate = 4 << 20
	// maxDifferences bounds the differences that are remembered for one version of a pool's shared components. The machines in a
	// batch may have any version since the previous batch.
	maxDifferences = 512
)

// difference is a change of membership. It is immutable.
type difference struct {
	members []*agentv1.MemberUpdate
	size    int
	// named is set if a member with an address has changed.
	named bool
}

// differences remembers the difference from each earlier membership, by its digests, because most machines of a pool need the same one.
type differences struct {
	mu    sync.Mutex
	known map[string]*difference
}

// since returns how the membership differs from an earlier one.
func (c *common) since(before *common) *difference {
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

func (c *common) roster(pool string) *roster.Roster {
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
	d.size, d.named = d.size+len(body), d.named || named
}

// Outdates reports whether an agent that has an earlier state, which may be nil, needs this one. It can do without a new generation of
// the same content, and without changes of members that it does not read and that have no address.
func (c *State) Outdates(before *State) bool {
	return before != c && (c.Reconfigures(before) || before.common != c.common && c.common.since(before.common).named)
}

// Reconfigures reports whether the state changes more than the names that a machine with an earlier state, which may be nil, answers.
func (c *State) Reconfigures(before *State) bool {
	if before == nil || before.hash != c.hash || before.wait != c.wait || !samePart(before.own, c.own) {
		return true
	}
	return before.hold != c.hold && !proto.Equal(before.hold, c.hold)
}

// Update returns what takes an agent from an earlier state to this one: components, and the message that follows them. That is nil if
// the agent needs a whole [State.Desired].
func (c *State) Update(before *State) (components []*agentv1.Component, u *agentv1.Update) {
	was, is, d := before.settings(), c.settings(), c.common.since(before.common)
	if len(was) != len(is) || d.size > maxUpdate {
		return nil, nil
	}
	u = &agentv1.Update{PoolGeneration: c.generation, Wait: c.wait, Hold: c.hold, Members: d.members}
	if before.hash != c.hash {
		u.Hash = c.rawHash()
	}
	for i, p := range is {
		if !samePart(was[i], p) {
			u.Components, components = append(u.Components, p.Ref), append(components, &agentv1.Component{Hash: p.Ref.Hash, Body: p.Body})
		}
	}
	return components, u
}
