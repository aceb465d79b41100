package differences

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/pkgsum"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// maxDigests bounds the lists that are compared at once. Those of the machines with the rarest digests stay unknown.
	maxDigests = 32
	// maxCachedLists bounds the cache of lists. When it is full, an arbitrary entry is evicted.
	maxCachedLists = 1024
	// maxListBytes bounds one list, at about 3,000 packages. A longer one stays unknown.
	maxListBytes = 128 << 10
	queryTimeout = 2 * time.Second
	// retryAfter is how long a failed query is cached, so that an unresponsive agent does not slow down every read of its pool.
	retryAfter = 15 * time.Second
)

// list maps package names to their versions, or the keys of a survey's items to their descriptions.
type list map[string]string

// A source is a kind of list that machines report by its digest.
type source struct {
	digest func(*provisionrv1.Machine) string
	ask    *agentv1.Ask
	// list returns the list in an answer, or nil if it is not valid.
	list func(*agentv1.Answer) list
	// maxAge is how long a list is cached. Zero means no limit.
	maxAge time.Duration
}

// Agents reaches the agent of a machine.
type Agents interface {
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
}

// A Finder compares the machines of a pool. Machines report only digests, so the Finder fetches the full list for each digest from an
// agent, and caches it. It is safe for concurrent use.
type Finder struct {
	agents Agents

	mu       sync.Mutex
	requests map[listKey]*request
}

type listKey struct {
	source       *source
	pool, digest string
}

// A request is a query to an agent, in progress or finished. All callers that need the same list share it.
type request struct {
	began time.Time
	done  chan struct{}
	// list is valid once done is closed. It is nil if there was no usable answer.
	list list
}

// NewFinder returns a Finder that knows no lists yet.
func NewFinder(agents Agents) *Finder {
	return &Finder{agents: agents, requests: map[listKey]*request{}}
}

// listsOf returns the list for each digest, given machines that are grouped by digest. A list that is unavailable is nil.
func (f *Finder) listsOf(ctx context.Context, s *source, groups [][]*provisionrv1.Machine) map[string]list {
	slices.SortStableFunc(groups, func(a, b []*provisionrv1.Machine) int { return len(b) - len(a) })
	requests := map[string]*request{}
	for _, group := range groups[:min(len(groups), maxDigests)] {
		m := group[rand.IntN(len(group))] // Choose at random, so that a retry can reach another machine.
		requests[s.digest(m)] = f.requestFor(ctx, s, m)
	}
	lists := map[string]list{}
	for digest, r := range requests {
		<-r.done
		lists[digest] = r.list
	}
	return lists
}

// requestFor returns the request for a machine's digest, and starts it if necessary. The request finishes within queryTimeout.
func (f *Finder) requestFor(ctx context.Context, s *source, m *provisionrv1.Machine) *request {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := listKey{s, m.GetSpec().GetPool(), s.digest(m)}
	if r := f.requests[key]; r != nil && !r.expired(s) {
		return r
	}
	for other := range f.requests {
		if len(f.requests) < maxCachedLists {
			break
		}
		delete(f.requests, other)
	}
	r := &request{began: time.Now(), done: make(chan struct{})}
	f.requests[key] = r
	go func() {
		defer close(r.done)
		r.list = f.fetch(context.WithoutCancel(ctx), s, m)
	}()
	return r
}

func (r *request) expired(s *source) bool {
	select {
	case <-r.done:
		if r.list == nil {
			return time.Since(r.began) >= retryAfter
		}
		return s.maxAge > 0 && time.Since(r.began) >= s.maxAge
	default:
		return false
	}
}

// fetch queries a machine for its list, and returns nil on failure. The list must match the machine's digest, because it is used for all
// machines with that digest.
func (f *Finder) fetch(ctx context.Context, s *source, m *provisionrv1.Machine) list {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	answer, err := f.agents.Ask(ctx, m.GetMetadata().GetName(), proto.CloneOf(s.ask))
	fetched := s.list(answer)
	if err != nil || proto.Size(answer) > maxListBytes || pkgsum.Of(fetched) != s.digest(m) {
		return nil
	}
	return fetched
}
