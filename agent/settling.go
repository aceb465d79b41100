package agent

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/service"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// settling tracks which desired state the machine is in and since when, because proofs of a just-started service are unreliable.
type settling struct {
	mu    sync.Mutex
	state []byte
	// since is the time of the last change. After a service starts, it is vitals.Steady in the future.
	since time.Time
	// shaky means that a unit is down or has only just come up, and shakes counts how often that began.
	shaky  bool
	shakes int
}

// moment identifies the machine's state at the start of a round of proofs.
type moment struct {
	// hash identifies the desired state that the machine had settled in, or is empty.
	hash string
	// since is when a run last changed something.
	since  time.Time
	shakes int
}

// recordRun records a finished run. If it started services, the result is the time until the machine has settled, otherwise 0.
func (s *settling) recordRun(r converge.Report) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch, ok := r.Epoch.(*desired.State); ok {
		s.state = epoch.Hash
	}
	if len(interrupted(r.Run)) > 0 {
		s.state = nil // while the machine waits for its turn, proofs describe the previous state
	}
	if startsServices(r) {
		s.since = time.Now().Add(vitals.Steady)
		return vitals.Steady
	}
	if now := time.Now(); (r.First || len(r.Changes) > 0) && now.After(s.since) {
		s.since = now
	}
	return 0
}

// now returns the current moment.
func (s *settling) now() moment {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shaky || time.Now().Before(s.since) {
		return moment{since: s.since, shakes: s.shakes}
	}
	return moment{string(s.state), s.since, s.shakes}
}

// shake records whether the machine is shaky, and reports whether that has just begun.
func (s *settling) shake(shaky bool) (began bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if began = shaky && !s.shaky; began {
		s.shakes++
	}
	s.shaky = shaky
	return began
}

func startsServices(r converge.Report) bool {
	return slices.ContainsFunc(r.Run.Outcomes, changedService)
}

func changedService(o converge.Outcome) bool {
	return o.Changed && (strings.HasPrefix(o.Resource, "service/") || strings.HasPrefix(o.Resource, "daemon/"))
}

// repairedService reports whether a change repaired a service that had drifted. A reload only follows the repair of a file.
func repairedService(c *agentv1.ResourceChange) bool {
	return c.GetDrift() && c.GetError() == "" && strings.HasPrefix(c.GetResource(), "service/") && !service.OnlyReloads(c.GetDiff())
}
