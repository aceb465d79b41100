package session

import (
	"context"
	"maps"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// In each spreadInterval, a server sends away at most spreadPercent of its agents, or one.
	spreadInterval, spreadPercent = 10 * time.Second, 2
	// spreadAfter is how long the servers must have been healthy and unevenly loaded. It keeps agents from a server that keeps crashing.
	spreadAfter = time.Minute
	// Servers are evenly loaded if the emptiest has evenPercent of the average, or lacks fewer than minDifference agents.
	evenPercent, minDifference = 90, 10
	// handoverTime is how long an agent that was sent away still counts as connected here. It reconnects within a second, and the other
	// servers learn of that within another.
	handoverTime = 4 * time.Second
	// settledAfter is how long an agent must have sent nothing before it is sent away. One that comes back sooner than that has therefore
	// reached no other server.
	settledAfter = time.Minute
	// Agents are not moved if their pool's safety.silentAfter, the time for which a machine may be disconnected, is below
	// minSilentAfter. They might not have enough time to try servers that they cannot reach.
	minSilentAfter = 2 * time.Minute
)

// Spread rebalances agents until ctx ends: while this server has more than its share, it sends some to the other servers. Ending a
// session is enough for that, because an agent tries its previous server last. surplus is [Router.Surplus].
func (h *Hub) Spread(ctx context.Context, surplus func() int) error {
	for lastBalanced := time.Now(); times.Sleep(ctx, spreadInterval-handoverTime); {
		if n := surplus(); n == 0 {
			lastBalanced = time.Now()
		} else if time.Since(lastBalanced) >= spreadAfter {
			h.sendAway(n, time.Now())
		}
		times.Sleep(ctx, handoverTime)
		h.endHandovers(time.Now())
	}
	return nil
}

// Surplus returns how many agents this server has above the average of all servers. For example, with 150, 150 and 0 agents, the first
// two servers each have a surplus of 50. It is 0 if the load is about even, or if any server is down or overloaded.
func (r *Router) Surplus() int {
	if r.Behind() {
		return 0
	}
	_, local := r.config.Local.Sessions()
	members := r.config.Members()
	r.mu.Lock()
	defer r.mu.Unlock()
	total, fewest := len(local), len(local)
	for _, name := range members {
		if name == r.config.Self {
			continue
		}
		other := r.members[name]
		if !r.isFresh(other) {
			return 0
		}
		total, fewest = total+len(other.machines), min(fewest, len(other.machines))
	}
	average := total / max(1, len(members))
	if len(local)-fewest < minDifference || 100*fewest >= evenPercent*average {
		return 0
	}
	return max(0, len(local)-average)
}

// sendAway ends idle sessions: at most spreadPercent of all sessions (or one), and no more than surplus.
func (h *Hub) sendAway(surplus int, now time.Time) {
	snapshot, sessions := h.cfg.State.Read(), h.all()
	works := snapshot.Works()
	left := min(surplus, max(1, len(sessions)*spreadPercent/100))
	for _, s := range sessions {
		_, inRun := works[s.machine]
		recentlyActive := now.Sub(s.lastMessageAt()) < settledAfter
		// Keep an agent that has work in a workflow run or is still active. Also keep one that came back after it was sent away,
		// because it reached no other server.
		if inRun || s.cameBack || recentlyActive {
			continue
		}
		if !h.atRest(snapshot, s.machine) || !s.closeIfUnused() {
			continue
		}
		h.mu.Lock()
		h.handovers[s.machine], h.sentAway[s.machine] = true, now
		h.mu.Unlock()
		s.end(errs.New(errs.Unavailable, "server %s has more than its share of the agents: connect to another", h.cfg.Member))
		if left--; left == 0 {
			return
		}
	}
}

// atRest reports whether a machine is ready, has applied its desired state, and can do without a server for a moment.
func (h *Hub) atRest(snapshot *state.Snapshot, id string) bool {
	m := snapshot.Machine(id)
	status, agent := m.GetStatus(), m.GetStatus().GetAgent()
	// Leave the machine alone unless it is ready, has no turn (permission to interrupt its service), and its slot has no heir (a
	// replacement that is to take over).
	if status.GetPhase() != provisionrv1.Phase_PHASE_READY || status.GetTurn() != nil || snapshot.Slot(m.GetSpec().GetSlot()).GetHeir() != "" {
		return false
	}
	if d := snapshot.Pool(m.GetSpec().GetPool()).GetSpec().GetSafety().GetSilentAfter(); d != nil && d.AsDuration() < minSilentAfter {
		return false
	}
	compiled, err := h.compiler.Compile(snapshot, id)
	return err == nil && agent.GetConverged() && agent.GetDesiredHash() == compiled.Hash()
}

// closeIfUnused makes a session refuse new commands and requests, unless one of those or a call of the agent is in progress.
func (s *session) closeIfUnused() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) > 0 || s.calls.Load() > 0 {
		return false
	}
	s.closing = true
	return true
}

// pinDuringCall keeps a machine's agent at this server until the call with the given context ends.
func (h *Hub) pinDuringCall(ctx context.Context, machineID string) {
	if s := h.find(machineID); s != nil {
		s.calls.Add(1)
		context.AfterFunc(ctx, func() { s.calls.Add(-1) })
	}
}

// endHandovers stops counting the agents that were sent away as connected.
func (h *Hub) endHandovers(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.sentAway, func(_ string, at time.Time) bool { return now.Sub(at) >= settledAfter })
	if len(h.handovers) > 0 {
		clear(h.handovers)
		h.notifyChanged()
	}
}
