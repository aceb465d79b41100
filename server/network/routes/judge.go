package routes

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/server/state"
)

// Verdict is the route between an end of a pool that is in several places, and another end that it must reach.
type Verdict struct {
	// To is of the same pool or of a related one. It is the zero End for the servers.
	From, To End
	Route
}

// Judge returns the verdicts on a change. Where there is no route, the change must be refused. A pair that had none before is left out:
// the change does not cause that, and may be the undo of what did.
func Judge(before, after *state.Snapshot) (verdicts []Verdict) {
	relations := RelationsIn(after)
	// was returns an end as it was before the change, if it was there.
	was := func(e End) (End, bool) {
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
			oldFrom, hadFrom := was(from)
			if route := toServers(after, from.At); !route.Exists && !hadFrom {
				verdicts = append(verdicts, Verdict{From: from, Route: route})
			}
			for _, to := range slices.Concat(own[i+1:], others) {
				oldTo, hadTo := was(to)
				route := Between(after, from, to)
				known := !route.Exists && hadFrom && hadTo && !Between(before, oldFrom, oldTo).Exists
				if from.At.Network != to.At.Network && !known {
					verdicts = append(verdicts, Verdict{from, to, route})
				}
			}
		}
	}
	return verdicts
}

// toServers reports no route if every server would be called at an address in another network that is not routed to a place. A Vpn is no
// help, because machines join it through the servers.
func toServers(s *state.Snapshot, at state.Place) Route {
	_, endpoints := s.Endpoints(at.Network)
	if len(endpoints) == 0 || spec.Bound(s.Provider(at.Provider)) {
		return Route{Exists: true} // Its machines are on a server's host.
	}
	var home string
	for _, endpoint := range endpoints {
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
