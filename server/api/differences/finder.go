package differences

import (
	"context"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/pkgsum"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// maxDigests bounds the lists that are compared in a pool. The versions of the machines with the rarest digests stay unknown.
	maxDigests = 32
	// maxCachedLists bounds the cache of version lists. When it is full, an arbitrary entry is evicted.
	maxCachedLists = 1024
	// maxListBytes bounds one list, at about 3,000 packages. A longer one stays unknown.
	maxListBytes = 128 << 10
	queryTimeout = 2 * time.Second
	// retryAfter is how long a failed query is cached, so that an unresponsive agent does not slow down every read of its pool.
	retryAfter = 15 * time.Second
)

// packageWord matches a valid package name or version. These are validated because they come from machines, and end up in a command
// that a person runs.
var packageWord = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._+:~^-]{0,199}$`)

// versions maps package names to their versions.
type versions map[string]string

// Agents reaches the agent of a machine.
type Agents interface {
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
}

// A Finder compares the package versions of a pool's machines. Machines report only a digest of their versions, so the Finder fetches
// the full list for each digest from an agent, and caches it. It is safe for concurrent use.
type Finder struct {
	agents Agents

	mu       sync.Mutex
	requests map[listKey]*request
}

type listKey struct{ pool, digest string }

// A request is a query to an agent, in progress or finished. All callers that need the same list share it.
type request struct {
	began time.Time
	done  chan struct{}
	// list is valid once done is closed. It is nil if there was no usable answer.
	list versions
}

// NewFinder returns a Finder that knows no versions yet.
func NewFinder(agents Agents) *Finder {
	return &Finder{agents: agents, requests: map[listKey]*request{}}
}

// listsOf returns the version list for each digest, given machines that are grouped by digest. A list that is unavailable is nil.
func (f *Finder) listsOf(ctx context.Context, groups [][]*provisionrv1.Machine) map[string]versions {
	slices.SortStableFunc(groups, func(a, b []*provisionrv1.Machine) int { return len(b) - len(a) })
	requests := map[string]*request{}
	for _, group := range groups[:min(len(groups), maxDigests)] {
		m := group[rand.IntN(len(group))] // Choose at random, so that a retry can reach another machine.
		requests[digestOf(m)] = f.requestFor(ctx, m)
	}
	lists := map[string]versions{}
	for digest, r := range requests {
		<-r.done
		lists[digest] = r.list
	}
	return lists
}

// requestFor returns the request for a machine's digest, and starts it if necessary. The request finishes within queryTimeout.
func (f *Finder) requestFor(ctx context.Context, m *provisionrv1.Machine) *request {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := listKey{m.GetSpec().GetPool(), digestOf(m)}
	if r := f.requests[key]; r != nil && !r.shouldRetry() {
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
		r.list = f.fetchVersions(context.WithoutCancel(ctx), m)
	}()
	return r
}

func (r *request) shouldRetry() bool {
	select {
	case <-r.done:
		return r.list == nil && time.Since(r.began) >= retryAfter
	default:
		return false
	}
}

// fetchVersions queries a machine for its versions, and returns nil on failure. The list must match the machine's digest, because it is
// used for all machines with that digest.
func (f *Finder) fetchVersions(ctx context.Context, m *provisionrv1.Machine) versions {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	answer, err := f.agents.Ask(ctx, m.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_ListVersions{ListVersions: &agentv1.ListVersions{}}})
	list := answer.GetVersions().GetVersions()
	if err != nil || proto.Size(answer) > maxListBytes || pkgsum.Of(list) != digestOf(m) {
		return nil
	}
	for name, version := range list {
		if !packageWord.MatchString(name) || !packageWord.MatchString(version) {
			return nil
		}
	}
	return list
}
