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
	// maxKept bounds the lists in memory. Beyond it an arbitrary one is dropped.
	maxKept = 1024
	// maxListBytes bounds one list, at about 3,000 packages. A longer one stays unknown.
	maxListBytes = 128 << 10
	askTimeout   = 2 * time.Second
	// askAgainAfter keeps a silent agent from slowing every read of its pool.
	askAgainAfter = 15 * time.Second
)

// packageWord matches a name or version. They come from machines, and end up in a command that a person runs.
var packageWord = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._+:~^-]{0,199}$`)

// versions holds the version of each package by its name.
type versions map[string]string

// Agents reaches the agent of a machine.
type Agents interface {
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
}

// A Finder compares machines. It is safe for concurrent use.
type Finder struct {
	agents Agents

	mu       sync.Mutex
	requests map[listKey]*request
}

type listKey struct{ pool, digest string }

// A request is one question to an agent, which all readers share.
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

// listsOf takes machines that are grouped by digest, and returns the versions behind each digest as far as it can learn them.
func (f *Finder) listsOf(ctx context.Context, groups [][]*provisionrv1.Machine) map[string]versions {
	slices.SortStableFunc(groups, func(a, b []*provisionrv1.Machine) int { return len(b) - len(a) })
	requests := map[string]*request{}
	for _, group := range groups[:min(len(groups), maxDigests)] {
		m := group[rand.IntN(len(group))] // A second attempt should not depend on the same machine.
		requests[digestOf(m)] = f.requestFor(ctx, m)
	}
	lists := map[string]versions{}
	for digest, r := range requests {
		<-r.done
		lists[digest] = r.list
	}
	return lists
}

// requestFor returns the request for a machine's digest, and starts it if necessary. It ends within askTimeout.
func (f *Finder) requestFor(ctx context.Context, m *provisionrv1.Machine) *request {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := listKey{m.GetSpec().GetPool(), digestOf(m)}
	if r := f.requests[key]; r != nil && !r.dueAgain() {
		return r
	}
	for other := range f.requests {
		if len(f.requests) < maxKept {
			break
		}
		delete(f.requests, other)
	}
	r := &request{began: time.Now(), done: make(chan struct{})}
	f.requests[key] = r
	go func() {
		defer close(r.done)
		r.list = f.ask(context.WithoutCancel(ctx), m)
	}()
	return r
}

func (r *request) dueAgain() bool {
	select {
	case <-r.done:
		return r.list == nil && time.Since(r.began) >= askAgainAfter
	default:
		return false
	}
}

// ask returns a machine's versions, or nil. They must match its digest, because they stand for all machines with that digest.
func (f *Finder) ask(ctx context.Context, m *provisionrv1.Machine) versions {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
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
