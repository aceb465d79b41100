package session

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/times"
)

const (
	// heartbeatInterval is how often a server checks that it gets processor time.
	heartbeatInterval = time.Second
	// harmfulDelay is the shortest delay after which a server is considered behind. It is half the timeout of a ping or a handshake, so
	// a host that is merely busy stays below it.
	harmfulDelay = 5 * time.Second
	// After a delay, a server is considered behind for as long again as the delays have lasted, within these bounds. Agents need that
	// time to reconnect: their backoff is up to half the time that they have been disconnected, and at most a minute.
	minRecovery, maxRecovery = 15 * time.Second, 90 * time.Second
)

// delayTracker detects that this server is "behind": so overloaded or stalled that agents may have lost their sessions through no fault
// of their machines. The leader postpones decisions about unresponsive machines during that time. The zero value means no delay.
type delayTracker struct {
	mu sync.Mutex
	// lastHeartbeat is when watchDelays last ran.
	lastHeartbeat time.Time
	// lost accumulates the lateness of heartbeats. Each heartbeat reduces it by heartbeatInterval.
	lost time.Duration
	// since and until delimit the period in which the server is behind. cause describes the latest delay.
	since, until time.Time
	cause        string
}

// record registers a delay that ends now, unless it is shorter than harmfulDelay. format describes the cause, with one verb for the
// duration.
func (d *delayTracker) record(now time.Time, delay time.Duration, format string) {
	if delay < harmfulDelay {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if began := now.Add(-delay); began.After(d.until) || began.Before(d.since) {
		d.since = began
	}
	d.until = now.Add(min(max(now.Sub(d.since), minRecovery), maxRecovery))
	d.cause = fmt.Sprintf(format, delay.Round(time.Second))
}

// recordHeartbeat records that the process is running. Short pauses add up if they take more than half of the time.
func (d *delayTracker) recordHeartbeat(now time.Time) {
	lost := d.recordLostTime(now)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastHeartbeat, d.lost = now, max(0, min(lost, harmfulDelay)-heartbeatInterval)
}

// recordLostTime records and returns the time that the process has lost until now.
func (d *delayTracker) recordLostTime(now time.Time) time.Duration {
	d.mu.Lock()
	lost := d.lost
	if !d.lastHeartbeat.IsZero() {
		lost += max(0, now.Sub(d.lastHeartbeat)-heartbeatInterval)
	}
	d.mu.Unlock()
	d.record(now, lost, "it was frozen or short of CPU for %s")
	return lost
}

// behind returns why the server is behind, or "". It checks for a pause itself, because after a pause its caller may run before the
// next heartbeat.
func (d *delayTracker) behind(now time.Time) string {
	d.recordLostTime(now)
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Before(d.until) {
		return "the server is behind: " + d.cause
	}
	return ""
}

// Behind returns why agents may lack a session through this server's own delay, or "" if it keeps up.
func (h *Hub) Behind() string { return h.delays.behind(time.Now()) }

// HandshakeWaited records how long a connection has waited for its handshake to begin.
func (h *Hub) HandshakeWaited(wait time.Duration) {
	h.delays.record(time.Now(), wait, "agents waited %s for their turn to connect")
}

// watchDelays records heartbeats until ctx ends, and logs when the server falls behind and when it has recovered.
func (h *Hub) watchDelays(ctx context.Context) {
	for before := ""; times.Sleep(ctx, heartbeatInterval); {
		runtime.Gosched() // Wait in the run queue as sessions do, because a goroutine woken by a timer would skip it.
		h.delays.recordHeartbeat(time.Now())
		why := h.Behind()
		switch {
		case why != "" && before == "":
			h.cfg.Logger.Warn("silent machines get more time", "reason", why)
		case why == "" && before != "":
			h.cfg.Logger.Info("the server is no longer behind")
		}
		before = why
	}
}
