package dnszone

import (
	"context"
	"slices"
	"sync"
	"time"
)

// queryHistory counts DNS queries per minute for the last hour. The zero value is ready to use.
type queryHistory struct {
	mu sync.Mutex
	// minutes ends with the current minute.
	minutes [60]uint64
}

// sample reads a counter periodically until ctx ends.
func (h *queryHistory) sample(ctx context.Context, total func() uint64) error {
	const samplesPerMinute = 12
	ticker := time.NewTicker(time.Minute / samplesPerMinute)
	defer ticker.Stop()
	var before uint64
	for sample := 0; ; sample++ {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		now := total()
		h.add(now-min(before, now), sample%samplesPerMinute == 0) // The total falls when a listener closes.
		before = now
	}
}

func (h *queryHistory) add(queries uint64, newMinute bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	last := len(h.minutes) - 1
	if newMinute {
		copy(h.minutes[:], h.minutes[1:])
		h.minutes[last] = 0
	}
	h.minutes[last] += queries
}

func (h *queryHistory) perMinute() []uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.minutes[:])
}

// queries returns the number of queries that the open listeners have received.
func (r *Service) queries() (total uint64) {
	for _, stats := range r.Stats() {
		total += stats.Queries
	}
	return total
}

// QueriesPerMinute returns the number of queries in each of the last 60 minutes, ending with the current minute.
func (r *Service) QueriesPerMinute() []uint64 { return r.history.perMinute() }
