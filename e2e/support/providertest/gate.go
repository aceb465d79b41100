package providertest

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Gate is HTTP middleware for the fake of a cloud's API. It counts requests and injects throttling, errors and lost responses, which
// gives the conformance suite those [Controls] that work the same for every cloud.
type Gate struct {
	// Next is the fake of the cloud's API.
	Next http.Handler
	// Op returns the operation that a request carries out, such as LaunchOp for the request that creates an instance, or "" for any
	// other request. It must not consume the body.
	Op func(*http.Request) Op
	// Throttled writes the cloud's response for an exceeded rate limit.
	Throttled func(w http.ResponseWriter, after time.Duration)

	mu                   sync.Mutex
	calls                uint64
	skip, fail, throttle int
	after                time.Duration
	lose                 Op
	watch                func()
}

func (g *Gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	op := g.Op(r)
	var watch func()
	g.locked(func() { g.calls++; watch = g.watch })
	if watch != nil {
		watch()
	}
	respond := func() { g.Next.ServeHTTP(w, r) }
	g.locked(func() {
		switch after := g.after; {
		case g.throttle > 0:
			g.throttle--
			respond = func() { g.Throttled(w, after) }
		case g.fail != 0 && g.skip == 0:
			g.fail--
			respond = func() { http.Error(w, "the service is out of order", http.StatusServiceUnavailable) }
		case op != "" && op == g.lose:
			g.lose = ""
			respond = func() {
				g.Next.ServeHTTP(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			}
		default:
			g.skip = max(0, g.skip-1)
		}
	})
	respond()
}

func (g *Gate) locked(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f()
}

// Controls returns Throttle, LoseResponse, Fail, Watch, Calls and Limited. The caller adds those that depend on the cloud.
func (g *Gate) Controls() Controls {
	return Controls{
		Throttle: func(_ *testing.T, calls int, after time.Duration) {
			g.locked(func() { g.throttle, g.after = calls, after })
		},
		LoseResponse: func(_ *testing.T, op Op) { g.locked(func() { g.lose = op }) },
		Fail:         func(_ *testing.T, skip, calls int) { g.locked(func() { g.skip, g.fail = skip, calls }) },
		Watch: func(_ *testing.T, f func()) func() {
			g.locked(func() { g.watch = f })
			return func() { g.locked(func() { g.watch = nil }) }
		},
		Calls: func() (n uint64) {
			g.locked(func() { n = g.calls })
			return n
		},
		Limited: limitedCalls,
	}
}

// limitedCalls returns how many calls a provider's limiter has let through, or 0 if the provider exposes no limiter.
func limitedCalls(p provider.Provider) uint64 {
	if limited, ok := p.(interface{ Limiter() *provider.Limiter }); ok {
		return limited.Limiter().Calls()
	}
	return 0
}
