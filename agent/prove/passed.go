package prove

import (
	"context"
	"sync"
	"time"
)

// passedFor is how long a costly check that has passed is not repeated. That also limits how many are remembered.
const passedFor = time.Hour

// Passed remembers the costly checks that have passed, such as those that start a program, so that an idle machine seldom repeats them.
// The zero value is ready for use. It is safe for concurrent use.
type Passed struct {
	mu    sync.Mutex
	since time.Time
	keys  map[string]bool
}

// UnlessPassed calls check, unless it has lately passed with the same key. The key must change with whatever the check reads. It uses
// the Passed of the context's [Recent], and always calls check if there is none.
func UnlessPassed(ctx context.Context, key string, check func() (passes bool)) {
	r, ok := ctx.Value(recentKey{}).(*Recent)
	if !ok || r.Passed == nil {
		check()
		return
	}
	p := r.Passed
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.since) > passedFor {
		p.since, p.keys = time.Now(), map[string]bool{}
	}
	if !p.keys[key] && check() {
		p.keys[key] = true
	}
}
