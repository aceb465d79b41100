package desired

import (
	"sync"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Compiler compiles many machines of one snapshot cheaply: it keeps what they share until the snapshot changes, and what
// still holds even then. Its zero value is ready; it is safe for concurrent use.
type Compiler struct {
	// Programs are what this member can give machines to run: the SHA-256 of each by name and architecture, as
	// wireguard/amd64. It is read once. Nil means that there are none.
	Programs map[string][]byte
	// Newest compiles the present generations of pools, whatever their machines are to have for now. It is read once.
	Newest bool

	mu   sync.Mutex
	view *view
}

// Compile returns the desired state of a machine. The error has kind NotFound if the machine or its pool does not exist.
func (c *Compiler) Compile(s *state.Snapshot, machineID string) (*State, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view == nil || c.view.s != s {
		c.view = newView(s, c.view)
		c.view.programs, c.view.newest = c.Programs, c.Newest
	}
	return c.view.compile(machineID)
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
	preview := &agentv1.Preview{Desired: compiled.Desired}
	for _, p := range compiled.parts {
		preview.Components = append(preview.Components, &agentv1.Component{Hash: p.ref.Hash, Body: p.body})
	}
	return preview, nil
}
