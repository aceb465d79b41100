package host

import (
	"slices"
	"sync"
	"time"
)

// prefetchTTL is how long a prefetched state may be used.
const prefetchTTL = time.Second

// prefetch holds a unitQuery that was started before its results are needed. The zero value is empty. It is safe for
// concurrent use.
type prefetch struct {
	mu      sync.Mutex
	query   *unitQuery
	started time.Time
	// unused is the query's names, with "" in place of those already consumed.
	unused []string
}

// reset discards the current query and starts one for the names, if any. On failure the prefetch stays empty.
func (p *prefetch) reset(names ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.discard()
	if len(names) == 0 {
		return
	}
	if q, err := startQuery(names); err == nil {
		p.query, p.started, p.unused = q, time.Now(), slices.Clone(names)
	}
}

// consume returns a unit's prefetched state, at most once.
func (p *prefetch) consume(name string) (Unit, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.started) > prefetchTTL {
		p.discard()
	}
	i := slices.Index(p.unused, name)
	if i < 0 {
		return Unit{}, false
	}
	p.unused[i] = ""
	u, err := p.query.result(i)
	if err != nil {
		p.discard()
	}
	return u, err == nil
}

func (p *prefetch) discard() {
	if p.query != nil {
		_ = p.query.conn.Close()
	}
	p.query, p.unused = nil, nil
}
