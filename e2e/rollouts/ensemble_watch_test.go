//go:build machine

package rollouts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const (
	// zkRoot is the node below which the writers write.
	zkRoot = "/e2e"
	// zkInterval is the pause between two writes, or two status probes, to one server. It is also the resolution of all measured times.
	zkInterval = 100 * time.Millisecond
)

// ensemble is a pool of ZooKeeper servers, with clients that write and read through each server until the test ends. Tests use it to
// measure how much a change disrupts the service. The clients find the servers through DNS.
type ensemble struct {
	*harness.Cluster
	dial func(ctx context.Context, network, address string) (net.Conn, error)

	mu sync.Mutex
	// writes lists the acknowledged writes in order, and missed lists the znodes among them that a later read did not find.
	writes []write
	missed []string
	// spans is the history of each server's mode, by slot name.
	spans map[string][]span
}

type write struct {
	node string
	at   time.Time
}

// span is a period in which every probe of a server returned the same mode.
type span struct {
	mode     string
	from, to time.Time
}

// watchEnsemble starts a writer and a status probe for each of the pool's slots 1 to upTo. They keep retrying servers that do not exist
// yet. Names are resolved by the cluster's first DNS server, with the DNS servers on the given ports as fallbacks.
func watchEnsemble(t testing.TB, d *harness.Cluster, pool string, upTo int, ports ...string) *ensemble {
	t.Helper()
	s := d.Settings()
	var servers []*net.Resolver
	for _, port := range append([]string{s["DNS_PORT"]}, ports...) {
		servers = append(servers, &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(s["DNS_ADDRESS"], port))
		}})
	}
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		for _, server := range servers {
			var found []netip.Addr
			if found, err = server.LookupNetIP(ctx, "ip4", host); err == nil {
				return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(found[0].String(), port))
			}
		}
		return nil, err
	}
	e := &ensemble{Cluster: d, dial: dial, spans: map[string][]span{}}
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	t.Cleanup(func() { cancel(); clients.Wait() })
	for n := range upTo {
		name := fmt.Sprintf("%s-%d", pool, n+1)
		host := name + "." + s["DOMAIN"]
		clients.Go(func() { e.writeLoop(ctx, name, host) })
		clients.Go(func() {
			for waitInterval(ctx) {
				asked := time.Now()
				e.recordMode(name, modeOf(ctx, e.dial, host), asked, time.Now())
			}
		})
	}
	return e
}

// waitInterval sleeps for zkInterval, and returns false if ctx ends first.
func waitInterval(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(zkInterval):
		return true
	}
}

// writeLoop keeps creating znodes through one server until ctx ends. A write whose outcome is unknown is not retried.
func (e *ensemble) writeLoop(ctx context.Context, name, host string) {
	var session *zkSession
	for i := 0; waitInterval(ctx); i++ {
		if session == nil {
			s, err := connectZK(ctx, e.dial, host)
			if err != nil {
				continue
			}
			session = s
		}
		if err := e.writeOnce(session, fmt.Sprintf("%s/%s-%d", zkRoot, name, i)); err != nil {
			session.conn.Close()
			session = nil
		}
	}
	if session != nil {
		session.conn.Close()
	}
}

// writeOnce creates a znode, and then checks that this server has the previous write that any server acknowledged.
func (e *ensemble) writeOnce(s *zkSession, node string) error {
	e.mu.Lock()
	var previousNode string
	if n := len(e.writes); n > 0 {
		previousNode = e.writes[n-1].node
	}
	e.mu.Unlock()
	err := s.create(node)
	if errors.Is(err, zkError(zkNoNode)) {
		if err = s.create(zkRoot); err == nil || errors.Is(err, zkError(zkNodeExists)) {
			err = s.create(node)
		}
	}
	if err != nil {
		return err
	}
	e.mu.Lock()
	e.writes = append(e.writes, write{node, time.Now()})
	e.mu.Unlock()
	if previousNode == "" {
		return nil
	}
	found, err := s.exists(previousNode)
	if err == nil && !found {
		e.mu.Lock()
		e.missed = append(e.missed, previousNode)
		e.mu.Unlock()
	}
	return err
}

// recordMode records the result of a probe, which saw mode at some moment between asked and answered. A span covers only the time that
// is certain: from the first probe's response to the last probe's request.
func (e *ensemble) recordMode(name, mode string, asked, answered time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	spans := e.spans[name]
	if n := len(spans); n > 0 && spans[n-1].mode == mode {
		if asked.After(spans[n-1].to) {
			spans[n-1].to = asked
		}
		return
	}
	e.spans[name] = append(spans, span{mode, answered, answered})
}

// modes returns the latest mode of each named server, or "not asked yet" if it has not been probed since after.
func (e *ensemble) modes(names []string, after time.Time) (modes []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, name := range names {
		mode := "not asked yet"
		if spans := e.spans[name]; len(spans) > 0 && spans[len(spans)-1].to.After(after) {
			mode = spans[len(spans)-1].mode
		}
		modes = append(modes, mode)
	}
	return modes
}

// clientImpact describes how a change affected the ensemble's clients.
type clientImpact struct {
	// took is the change's duration, and writes is the number of writes that were acknowledged during it.
	took   time.Duration
	writes int
	// stall is the longest time without an acknowledged write through any server.
	stall time.Duration
	// unserved is the longest time in which no majority was serving.
	unserved time.Duration
	// down is the longest time in which no majority was even running.
	down time.Duration
	// split is the longest time in which two servers were leaders.
	split time.Duration
}

func (l clientImpact) String() string {
	return fmt.Sprintf("in %s %d writes, at most %s without one; no majority served for %s, ran for %s; two led for %s",
		l.took.Round(time.Millisecond), l.writes, l.stall.Round(time.Millisecond), l.unserved.Round(time.Millisecond),
		l.down.Round(time.Millisecond), l.split.Round(time.Millisecond))
}

// measureImpact runs f and returns its effect on clients. names lists the servers that exist both before and after f.
func (e *ensemble) measureImpact(names []string, f func()) clientImpact {
	from := time.Now()
	f()
	to := time.Now()
	e.mu.Lock()
	defer e.mu.Unlock()
	impact := clientImpact{took: to.Sub(from)}
	last := from
	for _, w := range e.writes {
		if w.at.After(from) && !w.at.After(to) {
			impact.writes++
			impact.stall = max(impact.stall, w.at.Sub(last))
			last = w.at
		}
	}
	impact.stall = max(impact.stall, to.Sub(last))
	var spans []span
	for _, name := range names {
		for _, s := range e.spans[name] {
			if s.to.After(from) && s.from.Before(to) {
				spans = append(spans, s)
			}
		}
	}
	breaksQuorum := len(names) - len(names)/2
	// An acknowledged write proves that a majority was serving, so neither time can exceed the stall.
	impact.unserved = min(impact.stall, longestOverlap(spans, breaksQuorum, modeDown, modeNotServing))
	impact.down = min(impact.stall, longestOverlap(spans, breaksQuorum, modeDown))
	impact.split = longestOverlap(spans, 2, "leader")
	return impact
}

// longestOverlap returns the longest time in which at least n servers were in one of the modes simultaneously.
func longestOverlap(spans []span, n int, modes ...string) (longest time.Duration) {
	type edge struct {
		at    time.Time
		delta int
	}
	var edges []edge
	for _, s := range spans {
		if slices.Contains(modes, s.mode) && s.to.After(s.from) {
			edges = append(edges, edge{s.from, 1}, edge{s.to, -1})
		}
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Or(a.at.Compare(b.at), a.delta-b.delta) })
	count := 0
	var since time.Time
	for _, x := range edges {
		if count+x.delta == n && x.delta > 0 {
			since = x.at
		}
		if count == n && x.delta < 0 {
			longest = max(longest, x.at.Sub(since))
		}
		count += x.delta
	}
	return longest
}

// lostWrites returns the acknowledged writes that the server at host lacks, and those that an earlier read did not find.
func (e *ensemble) lostWrites(host string) ([]string, error) {
	s, err := connectZK(e.T.Context(), e.dial, host)
	if err != nil {
		return nil, err
	}
	defer s.conn.Close()
	e.mu.Lock()
	writes, lost := slices.Clone(e.writes), slices.Clone(e.missed)
	e.mu.Unlock()
	names, err := s.children(zkRoot)
	if err != nil {
		return nil, err
	}
	has := make(map[string]bool, len(names))
	for _, name := range names {
		has[zkRoot+"/"+name] = true
	}
	for _, w := range writes {
		if !has[w.node] {
			lost = append(lost, w.node)
		}
	}
	return lost, nil
}
