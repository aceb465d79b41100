// Package firewalltest provides test cases for every form of firewall rule, shared by the host and cloud firewall tests.
package firewalltest

import (
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Network is the range shared by the tested pool and the pool near. VPN is the range of their VPN.
const (
	Network = "10.88.0.0/24"
	VPN     = "10.90.0.0/24"
)

var peers = []firewall.Peer{
	{Name: "far", Roles: []string{"data"}, Network: netip.MustParsePrefix("10.99.0.0/24"), Elsewhere: []firewall.Site{
		{Network: netip.MustParsePrefix("10.99.0.0/24"), Addresses: slices.Values([]netip.Addr{netip.MustParseAddr("10.99.0.5")})},
	}},
	{Name: "near", Roles: []string{"data"}, Beside: true, Network: netip.MustParsePrefix(Network)},
	{Name: "none", Beside: true, Network: netip.MustParsePrefix(Network)},
}

// World has the tested pool with two machines, the pools near (one machine) and none (empty) in its network, and far in another.
func World(pool string) firewall.World {
	all := append(slices.Clone(peers), firewall.Peer{Name: pool, Beside: true, Network: netip.MustParsePrefix(Network)})
	return firewall.World{
		Pool: pool, Network: netip.MustParsePrefix(Network),
		Peers: func() []firewall.Peer { return all },
		Peer: func(name string) (firewall.Peer, bool) {
			i := slices.IndexFunc(all, func(p firewall.Peer) bool { return p.Name == name })
			return all[max(i, 0)], i >= 0
		},
		Machines: func(name string) []firewall.Host {
			host := func(slot string, addresses ...string) firewall.Host {
				h := firewall.Host{Slot: slot}
				for _, a := range addresses {
					h.Addresses = append(h.Addresses, netip.MustParseAddr(a))
				}
				return h
			}
			return map[string][]firewall.Host{
				pool:   {host(pool+"-1", "10.88.0.10", "2001:db8:1::10"), host(pool+"-2", "10.88.0.11")},
				"near": {host("near-1", "10.88.0.20", "2001:db8:1::20")},
				"far":  {host("far-1", "10.99.0.5")},
			}[name]
		},
	}
}

// Own holds the parameters of the built-in rules.
var Own = firewall.Own{VPN: 51821, Servers: []netip.Prefix{netip.MustParsePrefix("10.88.0.1/32"), netip.MustParsePrefix("192.0.2.1/32")}}

// From maps the sender names used in cases to their addresses.
var From = map[string]netip.Addr{
	"server": netip.MustParseAddr("10.88.0.1"), "self": netip.MustParseAddr("10.88.0.11"), "self6": netip.MustParseAddr("2001:db8:1::10"),
	"near": netip.MustParseAddr("10.88.0.20"), "near6": netip.MustParseAddr("2001:db8:1::20"), "far": netip.MustParseAddr("10.99.0.5"),
	"network": netip.MustParseAddr("10.88.0.77"), "world": netip.MustParseAddr("198.51.100.9"), "world6": netip.MustParseAddr("2a00::9"),
}

var everybody = []string{"far", "near", "near6", "network", "self", "self6", "server", "world", "world6"}

// Case is a firewall and the senders that reach TCP port 80 through both the cloud and the host firewall.
type Case struct {
	Name     string
	Firewall *provisionrv1.Firewall
	In       []string
	// Kept lists the senders that the host would admit but a cloud must block, because it has no drop rules.
	Kept []string
}

func allow(from ...string) *provisionrv1.FirewallRule {
	return &provisionrv1.FirewallRule{Name: "web", Ports: []string{"79-81"}, From: from}
}

func drop(ports string, from ...string) *provisionrv1.FirewallRule {
	return &provisionrv1.FirewallRule{Name: "no", Ports: []string{ports}, From: from, Drop: true}
}

// whole is a rule for a protocol without ports.
func whole(protocol string, drop bool, from ...string) *provisionrv1.FirewallRule {
	return &provisionrv1.FirewallRule{Name: protocol, Protocol: protocol, From: from, Drop: drop}
}

// Cases covers every form of source, both allowed and dropped.
func Cases(pool string) []Case {
	of := func(name string, in []string, rules ...*provisionrv1.FirewallRule) Case {
		return Case{Name: name, Firewall: &provisionrv1.Firewall{Rules: rules}, In: in}
	}
	cut := of("pool of any dropped", []string{"far", "self", "self6", "server", "world", "world6"}, allow("any"), drop("80", "pool:near"))
	cut.Kept = []string{"network"}
	return []Case{
		of("nothing", nil),
		of("any", everybody, allow("any")),
		of("network", []string{"near", "network", "self", "server"}, allow("network")),
		of("self", []string{"self", "self6"}, allow("self")),
		of("pool", []string{"near", "near6"}, allow("pool:near")),
		of("pool of its own name", []string{"self", "self6"}, allow("pool:"+pool)),
		of("pool far away", []string{"far"}, allow("pool:far")),
		of("pool without machines", nil, allow("pool:none")),
		of("role", []string{"far", "near", "near6"}, allow("role:data")),
		of("machine", []string{"near", "near6"}, allow("machine:near-1")),
		of("vpn", nil, allow("vpn")),
		of("address", []string{"network"}, allow("10.88.0.77")),
		of("range", []string{"world"}, allow("198.51.100.0/24")),
		of("range of ipv6", []string{"near6", "self6"}, allow("2001:db8::/32")),
		of("udp", nil, &provisionrv1.FirewallRule{Name: "dns", Protocol: "udp", Ports: []string{"80"}, From: []string{"any"}}),
		of("other port dropped", everybody, allow("any"), drop("81", "any")),
		of("any dropped", nil, allow("any", "self"), drop("80", "any")),
		of("any dropped first", nil, drop("1-100", "any"), allow("any", "self")),
		of("network dropped", []string{"far", "near6", "self6", "world", "world6"}, allow("any"), drop("80", "network")),
		of("self dropped", []string{"near", "near6"}, allow("self", "pool:near"), drop("80", "self")),
		of("role dropped", []string{"self", "self6"}, allow("self", "role:data"), drop("80", "role:data")),
		of("machine dropped", []string{"self"}, allow("self"), drop("80", "machine:"+pool+"-1")),
		of("range dropped", []string{"far", "near", "near6", "network", "self", "self6", "server", "world6"}, allow("any"), drop("80", "198.51.100.0/24")),
		of("vpn dropped", everybody, allow("any"), drop("80", "vpn")),
		of("any protocol", []string{"self", "self6"}, whole("any", false, "self")),
		of("port of any protocol dropped", []string{"self"}, whole("any", false, "self"), drop("80", "machine:"+pool+"-1")),
		of("other protocol", nil, whole("vrrp", false, "any")),
		of("other protocol dropped", everybody, allow("any"), whole("vrrp", true, "any")),
		cut,
		{Name: "disabled", Firewall: &provisionrv1.Firewall{Disabled: true}, In: everybody},
	}
}

// Needed lists the built-in ports and the senders that reach them without any rule in the manifest.
var Needed = []struct {
	Protocol firewall.Protocol
	Port     uint16
	In       []string
}{
	{firewall.TCP, port.Greeting, []string{"near", "network", "self", "self6", "server"}},
	{firewall.TCP, port.Canary, nil},
	{firewall.UDP, Own.VPN, everybody},
	{firewall.ICMP, 0, everybody},
}
