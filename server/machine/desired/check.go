package desired

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/roster"
	"github.com/provisionr/provisionr/server/state"
)

// Check compiles the kept states again from nothing, and returns the machines whose states differ. That is a defect in
// [Compiler.Changes], which it mends by forgetting all that was kept.
func (c *Compiler) Check(s *state.Snapshot) (differ []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept, fresh := c.viewOf(s), (&Compiler{Programs: c.Programs, Newest: c.Newest}).viewOf(s)
	for _, id := range slices.Sorted(maps.Keys(kept.states)) {
		// An error leaves no state, and must occur in both.
		have, _ := kept.compile(id)
		want, _ := fresh.compile(id)
		if !have.equal(want) {
			differ = append(differ, id)
		}
	}
	if len(differ) > 0 {
		c.view = fresh
	}
	return differ
}

// equal compares two states, which may be nil.
func (c *State) equal(o *State) bool {
	if c == nil || o == nil {
		return c == o
	}
	sameMembers := slices.EqualFunc(c.common.rosters, o.common.rosters, func(a, b *roster.Roster) bool { return a.Digest == b.Digest })
	sameOrders := c.generation == o.generation && c.Level == o.Level && c.wait == o.wait && proto.Equal(c.hold, o.hold)
	return c.hash == o.hash && sameMembers && sameOrders
}
