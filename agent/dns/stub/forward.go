package stub

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/agent/dns/dnsclient"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

const headerSize = 12

const (
	// holdDown is how long cached answers are served without trying the servers, after none of them answered.
	holdDown = 5 * time.Second
	// reverseTimeout bounds the wait for upstreams when the cluster has already answered. Clients give up after 5 s (resolv.conf(5)).
	reverseTimeout = 4 * time.Second
	// maxServers bounds how many servers are tried for one question, and so how long it takes.
	maxServers = 5
	// maxSameQuestion is how many queries with one question may be in flight.
	maxSameQuestion = 16
	// maxUpstream bounds the queries that wait for upstreams. The rest of [dnsserver.Config.MaxFallback], 256, is left for cluster names.
	maxUpstream = 192
	// staleTTL is the TTL of cached answers, in seconds (RFC 8767 section 5).
	staleTTL = 30
)

// forward answers a query that the stub's local records (the replica) cannot. Names in the cluster's zones go to the cluster's DNS
// servers, and all other names to the upstreams, which are the machine's original name servers.
//
// In this file, key is the query's cache key and question is the length of its question section, both from [zone.Key].
func (s *Stub) forward(ctx context.Context, query []byte, tcp bool) []byte {
	key, question := zone.Key(query)
	if key == "" {
		return zone.Failure(nil, query, zone.FormatError)
	}
	w := s.snapshot.Load()
	// The name may be of a peer that the replica does not have yet. Wait for the latest names, and try the replica again.
	if s.awaitNames != nil && w.replica.mayLackPeer(query) {
		s.awaitNames()
		w = s.snapshot.Load()
		if answer := localAnswer(w.served, query, tcp); answer != nil {
			return answer
		}
	}
	switch {
	case !w.cluster.Covers(query):
		return s.askUpstreams(ctx, query, key, question, tcp)
	case isReverse(query):
		return s.askBoth(ctx, w.servers, query, key, question, tcp)
	}
	return s.askServers(ctx, w.servers, query, key, question, tcp)
}

// isReverse reports whether a query is about the name of an address.
func isReverse(query []byte) bool {
	name, _, err := dns.UnpackDomainName(query, headerSize)
	return err == nil && (dns.IsSubDomain("in-addr.arpa.", name) || dns.IsSubDomain("ip6.arpa.", name))
}

// askBoth sends a reverse query to the cluster's servers and, if they have no name for the address, to the upstreams, because hosts
// outside the cluster may share its reverse zones.
func (s *Stub) askBoth(ctx context.Context, servers []netip.AddrPort, query []byte, key string, question int, tcp bool) []byte {
	ours := zone.Failure(nil, query, zone.ServerFailure)
	// While the servers are down, skip them unless askServers can answer from the cache.
	if !s.serversDown() || s.stale.Contains(key) {
		ours = s.askServers(ctx, servers, query, key, question, tcp)
	}
	if hasCode(ours, zone.Success) {
		return ours
	}
	ctx, cancel := context.WithTimeout(ctx, reverseTimeout)
	defer cancel()
	if theirs := s.askUpstreams(ctx, query, key, question, tcp); hasCode(theirs, zone.Success) {
		return theirs
	}
	return ours
}

// serversDown reports whether the cluster's servers failed to answer within the last holdDown.
func (s *Stub) serversDown() bool { return time.Now().UnixNano() < s.serversDownUntil.Load() }

// askUpstreams queries the machine's original name servers.
func (s *Stub) askUpstreams(ctx context.Context, query []byte, key string, question int, tcp bool) []byte {
	upstreams := slices.DeleteFunc(slices.Clone(s.cfg.Upstreams()), func(a netip.AddrPort) bool { return a == s.cfg.Addr })
	if len(upstreams) == 0 {
		return zone.Failure(nil, query, zone.Refused)
	}
	defer s.upstream.Add(-1)
	if s.upstream.Add(1) > maxUpstream {
		return zone.Failure(nil, query, zone.ServerFailure)
	}
	answer, _ := s.upstreamCalls.do(query, key, tcp, func() []byte { return queryInOrder(ctx, upstreams, query, tcp, s.cfg.UpstreamTimeout) })
	if answer == nil {
		s.health.record(upstreams, false)
		return zone.Failure(nil, query, zone.ServerFailure)
	}
	s.health.record(upstreams, true)
	return readdress(answer, query, question)
}

// askServers queries the cluster's servers, and falls back to the cache.
func (s *Stub) askServers(ctx context.Context, servers []netip.AddrPort, query []byte, key string, question int, tcp bool) []byte {
	if s.serversDown() {
		if answer := s.cachedAnswer(query, key, question, tcp); answer != nil {
			return answer
		}
	}
	answer, asked := s.calls.do(query, key, tcp, func() []byte { return queryInOrder(ctx, servers, query, tcp, s.cfg.ServerTimeout) })
	switch {
	case answer != nil && conclusive(answer):
		s.serversDownUntil.Store(0)
		s.remember(key, answer)
		return readdress(answer, query, question)
	// No server answered. A query that was never sent, or was cancelled, does not show that they are down.
	case answer == nil && asked && ctx.Err() == nil:
		s.serversDownUntil.Store(time.Now().Add(holdDown).UnixNano())
	}
	if cached := s.cachedAnswer(query, key, question, tcp); cached != nil {
		return cached
	}
	if answer != nil {
		return readdress(answer, query, question)
	}
	return zone.Failure(nil, query, zone.ServerFailure)
}

// cachedAnswer returns the servers' last answer, or nil. It may have been fetched over TCP or for another client, so it is truncated if it
// exceeds this client's UDP size.
func (s *Stub) cachedAnswer(query []byte, key string, question int, tcp bool) []byte {
	answer, ok := s.stale.Get(key)
	if !ok {
		return nil
	}
	if hasCode(answer, zone.NameError) && s.snapshot.Load().replica.mayLackPeer(query) {
		return zone.Failure(nil, query, zone.ServerFailure) // The machine may have joined since NXDOMAIN was cached.
	}
	var q zone.Query
	if zone.Parse(query, &q); !tcp && len(answer) > q.Size() {
		return dnsclient.Cut(answer, query)
	}
	return readdress(answer, query, question)
}

// queryInOrder tries the servers in turn, each with the timeout. It returns the first conclusive answer, or else the last one, or nil.
func queryInOrder(ctx context.Context, servers []netip.AddrPort, query []byte, tcp bool, timeout time.Duration) (last []byte) {
	network := "udp"
	if tcp {
		network = "tcp"
	}
	for _, server := range servers[:min(len(servers), maxServers)] {
		asking, cancel := context.WithTimeout(ctx, timeout)
		answer, err := dnsclient.Exchange(asking, network, server.String(), query)
		cancel()
		if ctx.Err() != nil {
			return last
		}
		if err != nil {
			continue
		}
		if last = answer; conclusive(answer) {
			return answer
		}
	}
	return last
}

// conclusive reports whether an answer is a result, as opposed to a server failure.
func conclusive(answer []byte) bool {
	return hasCode(answer, zone.Success) || hasCode(answer, zone.NameError)
}

// hasCode reports whether there is an answer, and it has the code.
func hasCode(answer []byte, code zone.Rcode) bool {
	return answer != nil && zone.Rcode(answer[3]&0xf) == code
}

// readdress returns a copy of an answer with another query's ID and spelling of the name.
func readdress(answer, query []byte, question int) []byte {
	out := slices.Clone(answer)
	copy(out, query[:2])
	copy(out[headerSize:headerSize+question], query[headerSize:])
	return out
}

// calls deduplicates the queries in flight, like singleflight, and counts them by question.
type calls struct {
	mu        sync.Mutex
	running   map[string]*call
	questions map[string]int
}

func newCalls() calls { return calls{running: map[string]*call{}, questions: map[string]int{}} }

type call struct {
	done   chan struct{}
	answer []byte
}

// do calls ask once for identical concurrent queries. If too many queries with the same question are in flight, it returns without asking,
// which breaks forwarding loops. key comes from [zone.Key].
func (c *calls) do(query []byte, key string, tcp bool, ask func() []byte) (answer []byte, asked bool) {
	// Queries are identical if they differ only in the ID, their first two bytes.
	alike, name := string(query[2:]), key[:len(key)-1]
	if tcp {
		alike += "tcp"
	}
	c.mu.Lock()
	if running := c.running[alike]; running != nil {
		c.mu.Unlock()
		<-running.done
		return running.answer, true
	}
	if c.questions[name] >= maxSameQuestion {
		c.mu.Unlock()
		return nil, false
	}
	own := &call{done: make(chan struct{})}
	c.running[alike] = own
	c.questions[name]++
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.running, alike)
		if c.questions[name]--; c.questions[name] == 0 {
			delete(c.questions, name)
		}
		close(own.done)
	}()
	own.answer = ask()
	return own.answer, true
}
