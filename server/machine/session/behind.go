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
	// pulse is how often a server checks that it gets processor time.
	pulse = time.Second
	// harmfulDelay is the shortest delay that puts a server behind. It is half of the time that a ping or a handshake may take, so a host
	// that is merely busy stays below it.
	harmfulDelay = 5 * time.Second
	// After a delay, a server stays behind for as long as its trouble has lasted, within these bounds. Agents need that time to return:
	// they wait up to half as long as they have been without a server, and a minute at most.
	minRecovery, maxRecovery = 15 * time.Second, 90 * time.Second
)

// delays is a server's record of its own slowness. The zero value is that of a server that keeps up.
type delays struct {
	mu sync.Mutex
	// ran is the time of the last pulse. lost is how late the pulses have been, less the time that has passed as planned.
	ran  time.Time
	lost time.Duration
	// The trouble began at since, and the server is behind until until. cause describes the latest delay.
	since, until time.Time
	cause        string
}

// note records a delay that ends now, if it is harmful. The format has one verb for its length.
func (d *delays) note(now time.Time, delay time.Duration, format string) {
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

// notePulse records that the process runs. Short pauses add up if they take more than half of the time.
func (d *delays) notePulse(now time.Time) {
	lost := d.notePause(now)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ran, d.lost = now, max(0, min(lost, harmfulDelay)-pulse)
}

// notePause records and returns the time that the process has lost until now.
func (d *delays) notePause(now time.Time) time.Duration {
	d.mu.Lock()
	lost := d.lost
	if !d.ran.IsZero() {
		lost += max(0, now.Sub(d.ran)-pulse)
	}
	d.mu.Unlock()
	d.note(now, lost, "it was frozen or short of CPU for %s")
	return lost
}

// behind returns why the server is behind, or "". It looks for a pause itself, because its caller may wake from one before the pulse does.
func (d *delays) behind(now time.Time) string {
	d.notePause(now)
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
	h.delays.note(time.Now(), wait, "agents waited %s for their turn to connect")
}

// watchDelays keeps the pulse until ctx ends, and logs when the server falls behind and when it has recovered.
func (h *Hub) watchDelays(ctx context.Context) {
	for before := ""; times.Sleep(ctx, pulse); {
		runtime.Gosched() // A timer's goroutine runs first, whereas those of sessions wait in line.
		h.delays.notePulse(time.Now())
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
