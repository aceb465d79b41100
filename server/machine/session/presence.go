package session

import (
	"maps"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// These durations distinguish a cloned machine from one that reconnects with a new boot ID and address. A machine cannot have rebooted
// elsewhere within aliveWithin of its last message. Nor can a displaced boot ID and address reappear within returnsIn.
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

// Sessions returns the ids of this server's connected machines, and a revision that increases when they change. Callers share the list.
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

// IsConnected reports whether a machine has a session with this server, or has just been sent to another.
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

// supportedSession is like session, but refuses an agent that may get nothing but its upgrade.
func (h *Hub) supportedSession(machineID string) (*session, error) {
	s, err := h.session(machineID)
	if err == nil && s.obsolete() {
		return nil, errs.New(errs.Unsupported, "the agent of %s is too old for these servers, and gets nothing but its upgrade", s.slot).
			WithHint("wait until the servers have upgraded it, or run `provisionr agents upgrade %s`", s.slot)
	}
	return s, err
}

// all returns the current sessions.
func (h *Hub) all() []*session {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.sessions))
}

// addSession makes s the machine's session and ends the previous one. If it detects a clone, neither session is kept.
func (h *Hub) addSession(s *session, now time.Time) (clone bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if old := h.sessions[s.machine]; old != nil {
		// An overloaded server may only just have read a message that was sent long ago, so the message does not show that the sender
		// is alive.
		wasAlive := now.Sub(old.lastMessageAt()) < aliveWithin && h.delays.behind(now) == ""
		before := h.displaced[s.machine]
		reappeared := before.same(s.boot, s.address) && now.Sub(before.at) < returnsIn
		moved := old.boot != s.boot && old.address != s.address
		clone = moved && (wasAlive || reappeared)
		if clone {
			delete(h.sessions, s.machine)
			delete(h.displaced, s.machine)
			old.end(errs.New(errs.Denied, "another machine has this identity: both are quarantined"))
			h.notifyChanged()
			return true
		}
		h.displaced[s.machine] = origin{old.boot, old.address, now}
		old.end(errs.New(errs.Conflict, "a newer session of this machine replaced this one"))
	}
	s.cameBack = now.Sub(h.sentAway[s.machine]) < settledAfter
	h.sessions[s.machine], h.behind[s] = s, true
	h.notifyChanged()
	return false
}

// removeSession removes s, unless a newer session took its place.
func (h *Hub) removeSession(s *session) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.behind, s)
	delete(h.caughtUp, s)
	if h.sessions[s.machine] == s {
		delete(h.sessions, s.machine)
		delete(h.displaced, s.machine)
		h.notifyChanged()
	}
}

// notifyChanged records that the set of sessions has changed, and wakes the callers of Changed. The caller holds h.mu.
func (h *Hub) notifyChanged() {
	h.revision++
	h.ids = nil
	close(h.changed)
	h.changed = make(chan struct{})
}
