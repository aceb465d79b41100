package routes

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/server/state"
)

// Verdict is the result of checking one connection that a pool needs while it is in several networks or providers. From is the pool's
// machines in one of them, and To is the machines that they must reach.
type Verdict struct {
	// To belongs to the same pool or to a related pool. The zero End means the cluster's servers.
	From, To End
	Route
}

// Judge checks that the machines of a pool that spans several networks after a change, as during a move, can reach each other, the
// pools that they work with, and the servers. For example, if db moves from network a to b and app refers to db, then db's machines in
// b need routes to both db and app in a.
//
// If a returned route does not exist, the caller must refuse the change. A pair that had no route before the change is omitted, because
// the change is not the cause, and may even be undoing the cause.
func Judge(before, after *state.Snapshot) (verdicts []Verdict) {
	relations := RelationsIn(after)
	// endBefore returns an end as it was before the change, and whether it existed.
	endBefore := func(e End) (End, bool) {
		ends := endsOf(before, before.Pool(e.Pool))
		if i := slices.IndexFunc(ends, func(old End) bool { return old.At == e.At }); i >= 0 {
			return ends[i], true
		}
		return End{}, false
	}
	for p := range after.Pools() {
		own := endsOf(after, p)
		if len(own) < 2 {
			continue
		}
		var others []End
		for _, related := range relations.Of(p) {
			others = append(others, endsOf(after, related)...)
		}
		for i, from := range own {
			oldFrom, hadFrom := endBefore(from)
			// A missing route to the servers is reported only for a place that the change adds.
			if route := toServers(after, from.At); !route.Exists && !hadFrom {
				verdicts = append(verdicts, Verdict{From: from, Route: route})
			}
			for _, to := range slices.Concat(own[i+1:], others) {
				oldTo, hadTo := endBefore(to)
				route := Between(after, from, to)
				alreadyUnreachable := !route.Exists && hadFrom && hadTo && !Between(before, oldFrom, oldTo).Exists
				if from.At.Network != to.At.Network && !alreadyUnreachable {
					verdicts = append(verdicts, Verdict{from, to, route})
				}
			}
		}
	}
	return verdicts
}

// toServers returns the route from a place to the cluster's servers. There is none if every server's address is in another network that
// is not routed to that place. A VPN does not help, because machines join it through the servers.
func toServers(s *state.Snapshot, at state.Place) Route {
	_, endpoints := s.Endpoints(at.Network)
	if len(endpoints) == 0 || spec.Bound(s.Provider(at.Provider)) {
		return Route{Exists: true} // Its machines are on a server's host.
	}
	var home string
	for _, endpoint := range endpoints {
		// An endpoint that is in no known network, such as a public address or a host name, is assumed to be reachable.
		if home = networkOf(s, endpoint); home == "" || Routed(s, home, at.Network) {
			return Route{Exists: true}
		}
	}
	return Route{
		How: fmt.Sprintf("their addresses are in network %s, to which no routes are declared", home),
		Remedy: fmt.Sprintf("if routes connect the networks, add `routedTo: [%s]` to Network %s; "+
			"otherwise start the servers with --network-host %[2]s=ADDRESS", home, at.Network),
	}
}

// networkOf names the network whose range holds the private address of a host:port, or returns "".
func networkOf(s *state.Snapshot, endpoint string) string {
	address, _ := netip.ParseAddrPort(endpoint) // A host name is in no range.
	for n := range s.Networks() {
		if r, _ := state.RangeOf(n); address.Addr().IsPrivate() && r.Prefix.Contains(address.Addr()) {
			return n.GetMetadata().GetName()
		}
	}
	return ""
}
