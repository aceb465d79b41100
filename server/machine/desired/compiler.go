package desired

import (
	"sync"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Compiler compiles the desired states of machines. It caches at most one state for each machine, and the components that states share,
// until a write changes their inputs. The zero value is ready to use, and it is safe for concurrent use.
type Compiler struct {
	// Programs has the SHA-256 of this server's helper binaries by NAME/GOARCH, such as wireguard/amd64. Set it before the first use.
	Programs map[string][]byte
	// Newest selects each pool's newest generation instead of the machine's target. Set it before the first use.
	Newest bool

	mu   sync.Mutex
	view *view
}

// Compile returns the desired state of a machine. The error has kind NotFound if the machine or its pool does not exist.
func (c *Compiler) Compile(s *state.Snapshot, machineID string) (*State, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.viewOf(s).compile(machineID)
}

// viewOf returns the cache, brought up to date with s. It starts a new cache if the old one cannot be updated. The caller holds c.mu.
func (c *Compiler) viewOf(s *state.Snapshot) *view {
	reusable := c.view != nil && (c.view.s == s || c.view.advance(s, c.Changes(c.view.s, s)))
	if !reusable {
		c.view = newView(s, c.view)
		c.view.programs, c.view.newest = c.Programs, c.Newest
	}
	return c.view
}

// Hash returns the [State.Hash] of a machine, or "" if it has no desired state.
func (c *Compiler) Hash(s *state.Snapshot, machineID string) string {
	compiled, err := c.Compile(s, machineID)
	if err != nil {
		return ""
	}
	return compiled.Hash()
}

// Preview returns the desired state of a machine with all component bodies, for its agent to compare the machine with.
func (c *Compiler) Preview(s *state.Snapshot, machineID string) (*agentv1.Preview, error) {
	compiled, err := c.Compile(s, machineID)
	if err != nil {
		return nil, err
	}
	return &agentv1.Preview{Desired: compiled.Desired(), Components: compiled.Components(nil)}, nil
}
