package session

import (
	"maps"
	"time"

	"github.com/provisionr/provisionr/internal/machine/roster"
)

// levelAsksForNames is the feature level from which an agent that lacks a name sends an empty Want, and waits for an Update.
const levelAsksForNames = 8

// lastBatchTimeout bounds the time that a stopping server spends on sending the names that agents lack.
const lastBatchTimeout = 5 * time.Second

// requestNames has push send a session the members that it lacks, and lets it follow further changes for a while.
func (h *Hub) requestNames(s *session) {
	s.followsUntil.Store(time.Now().Add(roster.FollowFor).UnixNano())
	if !h.callLimit.allow(s.machine) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s.awaitsNames.Store(true)
	if h.sessions[s.machine] == s && !h.behind[s] {
		h.caughtUp[s] = true
		wake(h.fresh)
	}
}

// follows reports whether a session gets each change of the members of some pools, and does not wait for a batch.
func (s *session) follows(pools map[string]bool, now time.Time) bool {
	if !s.asksForNames || s.withheld || now.UnixNano() < s.followsUntil.Load() {
		return s.compiled.Reads(pools)
	}
	return !s.neighbourhood.IsAllItReads && s.compiled.ReadsMembers(pools)
}

// confirmNames answers a request for names with an update, even if the agent lacks none.
func (o *outbox) confirmNames() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.owesUpdate = o.offered != nil
	o.wakeSender()
}

// serveBatch offers all sessions the members that they lack.
func (p *pusher) serveBatch() {
	p.serveChanged(time.Now()) // It adds the latest changes to the batch.
	maps.Copy(p.owed, p.batch)
	clear(p.batch)
	p.paid = time.Time{}
	p.serveChanged(time.Now())
}

// serveLastBatch returns once agents have been sent all names, which they may have to answer for a long time without a server.
func (p *pusher) serveLastBatch() {
	p.serveBatch()
	deadline := time.Now().Add(lastBatchTimeout)
	for _, s := range p.served() {
		for s.asksForNames && s.out.sendsState() && time.Now().Before(deadline) {
			time.Sleep(time.Millisecond)
		}
	}
}

// sendsState reports whether a desired state has yet to be written to a stream that still works.
func (o *outbox) sendsState() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.unwritten && o.err == nil
}
