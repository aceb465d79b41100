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
	// zkPace is the pause between two writes, or two questions, to one server. No time that is measured is more exact.
	zkPace = 100 * time.Millisecond
)

// ensemble is a pool of ZooKeeper servers with clients that write and read through each of them until the test ends. They find
// the servers by name, as any client would.
type ensemble struct {
	*harness.Cluster
	dial func(ctx context.Context, network, address string) (net.Conn, error)

	mu sync.Mutex
	// writes are those that were acknowledged, in order; missed are those of them that a later read did not find.
	writes []write
	missed []string
	// spans are what each server was, in order.
	spans map[string][]span
}

type write struct {
	node string
	at   time.Time
}

// span is a time in which a server was the same whenever it was asked.
type span struct {
	mode     string
	from, to time.Time
}

// watchEnsemble begins to use and to observe the servers of a pool up to a number. Those that do not exist yet are tried until they do. Names
// are asked of the cluster's first DNS server, and of those at further ports where it does not answer.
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
	var all sync.WaitGroup
	t.Cleanup(func() { cancel(); all.Wait() })
	for n := range upTo {
		name := fmt.Sprintf("%s-%d", pool, n+1)
		host := name + "." + s["DOMAIN"]
		all.Go(func() { e.write(ctx, name, host) })
		all.Go(func() {
			for pause(ctx) {
				asked := time.Now()
				e.observe(name, modeOf(ctx, e.dial, host), asked, time.Now())
			}
		})
	}
	return e
}

// pause waits for the next round, if there is one.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(zkPace):
		return true
	}
}

// write writes through one server, and looks there for what was acknowledged last by any. A write whose outcome is not known is
// not repeated.
func (e *ensemble) write(ctx context.Context, name, host string) {
	var session *zkSession
	for i := 0; pause(ctx); i++ {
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

func (e *ensemble) writeOnce(s *zkSession, node string) error {
	e.mu.Lock()
	var before string
	if n := len(e.writes); n > 0 {
		before = e.writes[n-1].node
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
	if before == "" {
		return nil
	}
	found, err := s.has(before)
	if err == nil && !found {
		e.mu.Lock()
		e.missed = append(e.missed, before)
		e.mu.Unlock()
	}
	return err
}

// observe notes what a server was at some moment between two.
func (e *ensemble) observe(name, mode string, asked, answered time.Time) {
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

// modes are what servers were when they were asked last, if that was after a time.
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

// lived is what clients lived through.
type lived struct {
	// took is how long it went on, writes how many were acknowledged.
	took   time.Duration
	writes int
	// stall is the longest time without an acknowledged write through any server.
	stall time.Duration
	// unserved is the longest time in which fewer than a majority served, down that in which fewer than a majority ran at all,
	// split that in which two led.
	unserved, down, split time.Duration
}

func (l lived) String() string {
	return fmt.Sprintf("in %s %d writes, at most %s without one; no majority served for %s, ran for %s; two led for %s",
		l.took.Round(time.Millisecond), l.writes, l.stall.Round(time.Millisecond), l.unserved.Round(time.Millisecond),
		l.down.Round(time.Millisecond), l.split.Round(time.Millisecond))
}

// during says what clients live through while f runs. The names are of the servers that are there before and after.
func (e *ensemble) during(names []string, f func()) lived {
	from := time.Now()
	f()
	to := time.Now()
	e.mu.Lock()
	defer e.mu.Unlock()
	l := lived{took: to.Sub(from)}
	last := from
	for _, w := range e.writes {
		if w.at.After(from) && !w.at.After(to) {
			l.writes++
			l.stall = max(l.stall, w.at.Sub(last))
			last = w.at
		}
	}
	l.stall = max(l.stall, to.Sub(last))
	var spans []span
	for _, name := range names {
		for _, s := range e.spans[name] {
			if s.to.After(from) && s.from.Before(to) {
				spans = append(spans, s)
			}
		}
	}
	tooMany := len(names) - len(names)/2
	// Without a majority there is no acknowledged write.
	l.unserved = min(l.stall, together(spans, tooMany, away, idle))
	l.down = min(l.stall, together(spans, tooMany, away))
	l.split = together(spans, 2, "leader")
	return l
}

// together is the longest time in which so many servers were in one of some modes at once.
func together(spans []span, n int, modes ...string) (longest time.Duration) {
	type edge struct {
		at   time.Time
		more int
	}
	var edges []edge
	for _, s := range spans {
		if slices.Contains(modes, s.mode) && s.to.After(s.from) {
			edges = append(edges, edge{s.from, 1}, edge{s.to, -1})
		}
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Or(a.at.Compare(b.at), a.more-b.more) })
	count := 0
	var since time.Time
	for _, x := range edges {
		if count+x.more == n && x.more > 0 {
			since = x.at
		}
		if count == n && x.more < 0 {
			longest = max(longest, x.at.Sub(since))
		}
		count += x.more
	}
	return longest
}

// lost are the acknowledged writes that the ensemble does not have, or did not have when it was asked.
func (e *ensemble) lost(host string) ([]string, error) {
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
