package routes

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// End is one end of a route: the machines of one pool in one place (a provider and network).
type End struct {
	Pool string
	At   state.Place
	// Vpn has the machines' VPN settings, or is nil.
	Vpn *provisionrv1.PoolVpn
	// Public is set if they have public addresses.
	Public bool
}

// EndOf returns the end that a machine belongs to.
func EndOf(s *state.Snapshot, m *provisionrv1.Machine) End {
	return End{m.GetSpec().GetPool(), state.PlaceOf(m), s.PoolOf(m).GetSpec().GetVpn(), hasPublicAddress(m.GetSpec().GetPlacement())}
}

func hasPublicAddress(p *provisionrv1.Placement) bool {
	return p.GetPublicAddress() || len(p.GetPublicAddresses()) > 0
}

// endsOf returns the places that a pool names, and then the others in which it still has machines.
func endsOf(s *state.Snapshot, p *provisionrv1.Pool) (ends []End) {
	if p == nil || p.GetMetadata().GetDeleted() != nil {
		return nil
	}
	name, named := p.GetMetadata().GetName(), s.NamedPlaces(p)
	for _, at := range named {
		there := state.At(p, at.Provider).GetSpec()
		ends = append(ends, End{name, at, there.GetVpn(), hasPublicAddress(there.GetPlacement())})
	}
	for _, at := range s.OccupiedPlaces(name) {
		// The first machine represents all of the pool's machines in this place.
		for m := range s.MachinesIn(name, at) {
			if !slices.Contains(named, at) {
				ends = append(ends, EndOf(s, m))
			}
			break
		}
	}
	return ends
}

// Route is how two ends reach each other.
type Route struct {
	// Exists is false if they do not.
	Exists bool
	// How completes the sentence "they reach each other ...", or says why they cannot.
	How string
	// Remedy says how to create the route or, if it exists, what to check when packets do not arrive.
	Remedy string
}

// Between returns the route between two ends. A Vpn that joins their networks takes precedence over routedTo, as it does on the machines.
func Between(s *state.Snapshot, a, b End) Route {
	x, y := a.At.Network, b.At.Network
	for _, end := range []End{a, b} {
		if vpn := s.Vpn(end.Vpn.GetName()); Joins(vpn, x, y) {
			return routeThroughVpn(s, vpn, a, b)
		}
	}
	switch {
	case x == y:
		return Route{true, "within the network", "check the network's own filters"}
	case hostRoutes(s, x, y):
		return Route{true, "through their host", "check that no other firewall of the host drops forwarded packets: nft list ruleset"}
	case routeIsDeclared(s, x, y):
		return Route{true, "by the routes that routedTo declares", "check the routes and filters of both networks, in both directions"}
	}
	none := Route{How: "no routes are declared between the networks, and no Vpn joins them"}
	if sameHost(s, x, y) {
		none.Remedy = fmt.Sprintf("add `routedTo: [%s]` to Network %s, and their host routes between them", x, y)
		return none
	}
	tunnel := fmt.Sprintf("put the machines in a Vpn with `networks: [%s, %s]`", x, y)
	if name := cmp.Or(a.Vpn.GetName(), b.Vpn.GetName()); name != "" {
		tunnel = fmt.Sprintf("list %s and %s in spec.networks of Vpn %s", x, y, name)
	}
	none.Remedy = fmt.Sprintf("if routes connect them, add `routedTo: [%s]` to Network %s; otherwise %s", x, y, tunnel)
	return none
}

// routeThroughVpn returns the route through a Vpn that joins the networks of two ends.
func routeThroughVpn(s *state.Snapshot, vpn *provisionrv1.Vpn, a, b End) Route {
	name := vpn.GetMetadata().GetName()
	for _, end := range []End{a, b} {
		if end.Vpn.GetName() != name {
			return Route{
				How:    fmt.Sprintf("vpn %s joins the networks, but the machines in network %s are not in it", name, end.At.Network),
				Remedy: fmt.Sprintf("give their pool `vpn: {name: %s}`, and let that roll out first", name),
			}
		}
	}
	machines, relays := Members(s, name)
	limit := cmp.Or(vpn.GetSpec().GetMeshLimit(), state.DefaultVpnMeshLimit)
	mesh := len(relays) == 0 || machines < limit // Leave room for a replacement, which joins before the old machine leaves.
	check := fmt.Sprintf("check that UDP port %d is open between the networks, and see `wg show pvn0` on both machines",
		cmp.Or(vpn.GetSpec().GetPort(), state.DefaultVpnPort))
	const addRelay = "add a pool with `vpn: {name: %s, relay: true}` and placement.publicAddress in one of the networks"
	switch {
	case mesh && CanConnect(s, vpn, a, b):
		return Route{true, "through vpn " + name, check}
	case slices.ContainsFunc(relays, func(r End) bool { return CanConnect(s, vpn, r, a) && CanConnect(s, vpn, r, b) }):
		return Route{true, "through a relay of vpn " + name, check}
	// The machines would connect directly (a full mesh), but neither side can accept the connection.
	case mesh:
		return Route{
			How:    fmt.Sprintf("neither side can open a connection of vpn %s to the other, and no relay is within reach of both", name),
			Remedy: fmt.Sprintf("set placement.publicAddress on one side, or "+addRelay, name),
		}
	}
	return Route{
		How:    fmt.Sprintf("vpn %s outgrows its meshLimit of %d, and no relay is within reach of both", name, limit),
		Remedy: fmt.Sprintf("raise meshLimit, or "+addRelay, name),
	}
}

// Joins reports whether a Vpn, which may be nil, carries its machines' traffic between two networks.
func Joins(vpn *provisionrv1.Vpn, x, y string) bool {
	listed := vpn.GetSpec().GetNetworks()
	return x != y && slices.Contains(listed, x) && slices.Contains(listed, y)
}

// CanConnect reports whether one of two ends can open a WireGuard connection to the other.
func CanConnect(s *state.Snapshot, vpn *provisionrv1.Vpn, a, b End) bool {
	routed, joined := Routed(s, a.At.Network, b.At.Network), Joins(vpn, a.At.Network, b.At.Network)
	// An end accepts connections if it is not behind NAT and the other end can reach it: over routes, or at its public address if the
	// Vpn joins the two networks.
	accepts := func(e End) bool { return !e.Vpn.GetBehindNat() && (routed || joined && e.Public) }
	return accepts(a) || accepts(b)
}

// Routed reports whether machines of two networks are known to reach each other's addresses without a VPN.
func Routed(s *state.Snapshot, x, y string) bool {
	return x == y || routeIsDeclared(s, x, y) || hostRoutes(s, x, y)
}

func routeIsDeclared(s *state.Snapshot, x, y string) bool {
	return slices.Contains(s.Network(x).GetSpec().GetRoutedTo(), y) || slices.Contains(s.Network(y).GetSpec().GetRoutedTo(), x)
}

func hostRoutes(s *state.Snapshot, x, y string) bool {
	return sameHost(s, x, y) && (s.Network(x).GetHostRoutes() || s.Network(y).GetHostRoutes())
}

func sameHost(s *state.Snapshot, x, y string) bool {
	a, b := s.Provider(s.Network(x).GetSpec().GetProvider()), s.Provider(s.Network(y).GetSpec().GetProvider())
	return spec.OnHost(a) && spec.OnHost(b) && spec.Owner(a) == spec.Owner(b)
}

// Members counts the machines that pools want in a VPN, and returns where its relays are.
func Members(s *state.Snapshot, vpn string) (machines uint32, relays []End) {
	for p := range s.Pools() {
		if part := p.GetSpec().GetVpn(); part.GetName() == vpn {
			machines += p.GetSpec().GetSize()
			if part.GetRelay() && p.GetSpec().GetSize() > 0 {
				relays = append(relays, endsOf(s, p)...)
			}
		}
	}
	return machines, relays
}
