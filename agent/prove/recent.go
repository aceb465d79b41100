package prove

import (
	"context"
	"sync"
	"time"
)

// reuseFor is how long the successful result of an expensive probe stays cached.
const reuseFor = 10 * time.Second

// Recent caches the successful results of probes that are slow or start a process, so that verifying a machine again shortly afterwards
// need not repeat them. Its owner replaces it whenever a result may have changed, which also limits its size. The zero value is ready
// to use.
type Recent struct {
	// Passed may be nil. It can outlive the Recent.
	Passed  *Passed
	results sync.Map
}

type probeResult struct {
	found string
	at    time.Time
}

type recentKey struct{}

// WithRecent lets the proofs that run under the returned context use r. Without it, they probe everything.
func WithRecent(ctx context.Context, r *Recent) context.Context {
	return context.WithValue(ctx, recentKey{}, r)
}

// Remember records the good result of a probe for the next rounds.
func Remember(ctx context.Context, probe, found string) {
	if r, ok := ctx.Value(recentKey{}).(*Recent); ok {
		r.results.Store(probe, probeResult{found, time.Now()})
	}
}

// Recall returns the good result that a probe had within the last ten seconds, if any.
func Recall(ctx context.Context, probe string) (found string, ok bool) {
	r, ok := ctx.Value(recentKey{}).(*Recent)
	if !ok {
		return "", false
	}
	stored, _ := r.results.Load(probe)
	last, ok := stored.(probeResult)
	return last.found, ok && time.Since(last.at) < reuseFor
}
