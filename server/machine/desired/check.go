package desired

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/roster"
	"github.com/provisionr/provisionr/server/state"
)

// Check recompiles every cached state from scratch, and returns the IDs of the machines whose states differ. A difference means that
// [Compiler.Changes] has missed an invalidation. Check recovers from it by replacing the whole cache.
func (c *Compiler) Check(s *state.Snapshot) (differ []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cached, fresh := c.viewOf(s), (&Compiler{Programs: c.Programs, Newest: c.Newest}).viewOf(s)
	for _, id := range slices.Sorted(maps.Keys(cached.states)) {
		// An error gives a nil state, so the comparison also detects an error on only one side.
		have, _ := cached.compile(id)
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
	sameInstructions := c.generation == o.generation && c.Level == o.Level && c.wait == o.wait && proto.Equal(c.hold, o.hold)
	return c.hash == o.hash && sameMembers && sameInstructions
}
