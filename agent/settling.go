package agent

import (
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// steady is how long a service that was started must run before its machine counts as settled: many that cannot run end
// within a second or two.
const steady = 2 * time.Second

// settling tracks which desired state the machine is in and since when, because proofs of a just-started service are unreliable.
type settling struct {
	mu    sync.Mutex
	state []byte
	// since is when the machine last became another, and lies ahead while a service is young.
	since time.Time
}

// moment is what a machine was when something was asked of it.
type moment struct {
	// hash is that of the desired state that it had settled in; empty if there is none.
	hash string
	// since is when a run last changed something.
	since time.Time
}

// recordRun notes a finished run, and returns after which time the machine will have settled; 0 means that nothing changes.
func (s *settling) recordRun(r converge.Report) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch, ok := r.Epoch.(*desired.State); ok {
		s.state = epoch.Hash
	}
	if len(interrupted(r.Run)) > 0 {
		s.state = nil // What is proven while it waits for its turn is of the state before.
	}
	if startsServices(r) {
		s.since = time.Now().Add(steady)
		return steady
	}
	if now := time.Now(); (r.First || len(r.Changes) > 0) && now.After(s.since) {
		s.since = now
	}
	return 0
}

// now returns what the machine is at present.
func (s *settling) now() moment {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.since) {
		return moment{since: s.since}
	}
	return moment{string(s.state), s.since}
}

func startsServices(r converge.Report) bool {
	for _, o := range r.Run.Outcomes {
		if o.Changed && (strings.HasPrefix(o.Resource, "service/") || strings.HasPrefix(o.Resource, "daemon/")) {
			return true
		}
	}
	return false
}

// fell says that a service that had been right had to be started again.
func fell(c *agentv1.ResourceChange) bool {
	return c.GetDrift() && c.GetError() == "" && strings.HasPrefix(c.GetResource(), "service/")
}
