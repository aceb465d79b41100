//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// queriesPerTick makes 1,000 queries a second, which is the default rate limit of one server.
const queriesPerTick = 100

// dnsChecker checks that healthy machines keep their DNS names during the scenario "day", which resizes pools and kills machines. It
// resolves every name in repeated sweeps, and counts wrong and missing answers. The scenario calls ignore before it removes a machine,
// and expect once the replacement is ready.
type dnsChecker struct {
	fleet *fleet
	// healthy has the address of each slot whose name must resolve.
	healthy sync.Map

	wronglyAnswered     map[slot]bool
	queries, unanswered int
	longestSweep        time.Duration
}

func newDNSChecker(f *fleet) *dnsChecker {
	n := &dnsChecker{fleet: f, wronglyAnswered: map[slot]bool{}}
	for _, s := range f.slots() {
		n.expect(s)
	}
	return n
}

func (n *dnsChecker) expect(s slot) {
	address, _ := n.fleet.addresses.Load(s)
	n.healthy.Store(s, address)
}

func (n *dnsChecker) ignore(s slot) { n.healthy.Delete(s) }

func (n *dnsChecker) run(ctx context.Context) {
	slots, tick := n.fleet.slots(), time.Tick(100*time.Millisecond)
	for sweep := 0; ctx.Err() == nil; sweep++ {
		began := time.Now()
		for some := range slices.Chunk(slots, min(queriesPerTick, len(slots)/10)) {
			for _, s := range some {
				n.check(ctx, s, sweep+s.index)
			}
			if ctx.Err() == nil {
				<-tick
			}
		}
		n.longestSweep = max(n.longestSweep, time.Since(began))
	}
}

// check resolves one machine's name and counts the result, provided that the machine was healthy both before and after the query.
func (n *dnsChecker) check(ctx context.Context, s slot, firstServer int) {
	want, healthy := n.healthy.Load(s)
	if !healthy {
		return
	}
	got, from, err := n.resolve(ctx, s, firstServer)
	if still, _ := n.healthy.Load(s); still != want || ctx.Err() != nil {
		return
	}
	n.queries++
	if err != nil {
		n.unanswered++
	} else if got != want && !n.wronglyAnswered[s] {
		n.wronglyAnswered[s] = true
		progress("  %s has lost its name: %s answers %q instead of %s", s, from, got, want)
	}
}

// resolve returns a slot's address, or "" if it has none. Like a resolver, it accepts NXDOMAIN, and tries the next server after a
// failure.
func (n *dnsChecker) resolve(ctx context.Context, s slot, firstServer int) (address, from string, err error) {
	query, servers := new(dns.Msg).SetQuestion(s.String()+".provisionr.internal.", dns.TypeA), n.fleet.servers()
	for try := range servers {
		at := servers[(firstServer+try)%len(servers)]
		reply, err := dns.ExchangeContext(ctx, query, at.address()+":53")
		if err != nil || reply.Rcode != dns.RcodeNameError && (reply.Rcode != dns.RcodeSuccess || reply.Truncated) {
			continue
		}
		for _, record := range reply.Answer {
			if a, ok := record.(*dns.A); ok {
				address = a.A.String()
			}
		}
		return address, at.name(), nil
	}
	return "", "", fmt.Errorf("no server answers for %s", s)
}

// awaitGone waits until the name of a removed machine stops resolving. This also shows that the checker can detect a missing name.
func (n *dnsChecker) awaitGone(ctx context.Context, s slot) error {
	return retry(ctx, time.Second, func() error {
		address, _, err := n.resolve(ctx, s, s.index)
		if address != "" {
			return fmt.Errorf("%s has not left yet", s)
		}
		return err
	})
}

func (n *dnsChecker) print() {
	n.fleet.print("day_lost_their_name", float64(len(n.wronglyAnswered)), "machines", 0)
	n.fleet.print("day_dns_queries", float64(n.queries), "queries", noGoal)
	n.fleet.print("day_dns_unanswered", float64(n.unanswered), "queries", 0)
	n.fleet.print("day_dns_longest_sweep", n.longestSweep.Seconds(), "s", noGoal)
}
