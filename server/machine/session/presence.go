package session

import (
	"maps"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// Timing distinguishes two holders of one identity from one machine reconnecting: a machine cannot have rebooted elsewhere within
// aliveWithin of its last message, and one that was replaced does not return.
const (
	aliveWithin = 10 * time.Second
	returnsIn   = 2 * time.Minute
)

// origin is the boot id and address of a session.
type origin struct {
	boot, address string
	at            time.Time
}

func (o origin) same(boot, address string) bool { return o.boot == boot && o.address == address }

// Sessions returns the ids of this member's connected machines, and a revision that increases when they change. Callers share the list.
func (h *Hub) Sessions() (revision uint64, machineIDs []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ids == nil {
		h.ids = slices.AppendSeq(make([]string, 0, len(h.sessions)+len(h.handovers)), maps.Keys(h.sessions))
		for id := range h.handovers {
			if h.sessions[id] == nil {
				h.ids = append(h.ids, id)
			}
		}
	}
	return h.revision, h.ids
}

// IsConnected reports whether a machine has a session with this member, or has just been sent to another.
func (h *Hub) IsConnected(machineID string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.sessions[machineID] != nil || h.handovers[machineID]
}

// find returns a machine's session, or nil.
func (h *Hub) find(machineID string) *session {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.sessions[machineID]
}

// Changed returns a channel that is closed at the next change of the sessions.
func (h *Hub) Changed() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.changed
}

func (h *Hub) session(machineID string) (*session, error) {
	if s := h.find(machineID); s != nil {
		return s, nil
	}
	name := h.cfg.State.Read().NameOf(machineID)
	return nil, errs.New(errs.NotFound, "the agent of machine %s is not connected: it has no session with %s", name, h.cfg.Member).
		WithHint("try again if it is changing servers; `provisionr describe machine %s` shows its state", name)
}

// all returns the current sessions.
func (h *Hub) all() []*session {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.sessions))
}

// enter makes s the machine's session and ends the previous one. If it detects a clone, neither session is kept.
func (h *Hub) enter(s *session, now time.Time) (clone bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if old := h.sessions[s.machine]; old != nil {
		// A server that is behind may only just have read a message that was sent long ago.
		before, wasAlive := h.displaced[s.machine], now.Sub(old.heard()) < aliveWithin && h.delays.behind(now) == ""
		moved := old.boot != s.boot && old.address != s.address
		clone = moved && (wasAlive || before.same(s.boot, s.address) && now.Sub(before.at) < returnsIn)
		if clone {
			delete(h.sessions, s.machine)
			delete(h.displaced, s.machine)
			old.end(errs.New(errs.Denied, "another machine has this identity: both are quarantined"))
			h.touch()
			return true
		}
		h.displaced[s.machine] = origin{old.boot, old.address, now}
		old.end(errs.New(errs.Conflict, "a newer session of this machine replaced this one"))
	}
	s.cameBack = now.Sub(h.sentAway[s.machine]) < settledAfter
	h.sessions[s.machine], h.behind[s] = s, true
	h.touch()
	return false
}

// leave removes s, unless a newer session took its place.
func (h *Hub) leave(s *session) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.behind, s)
	delete(h.caughtUp, s)
	if h.sessions[s.machine] == s {
		delete(h.sessions, s.machine)
		delete(h.displaced, s.machine)
		h.touch()
	}
}

func (h *Hub) touch() {
	h.revision++
	h.ids = nil
	close(h.changed)
	h.changed = make(chan struct{})
}
