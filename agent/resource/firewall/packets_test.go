package firewall

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/e2e/support/firewalltest"
	policy "github.com/provisionr/provisionr/internal/manifest/firewall"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// TestPackets renders the table for each of the shared firewall test cases, and checks from which sources it accepts packets.
func TestPackets(t *testing.T) {
	const pool = "zk"
	topology := firewalltest.World(pool)
	for _, c := range firewalltest.Cases(pool) {
		t.Run(c.Name, func(t *testing.T) {
			parsed, err := policy.Parse(c.Firewall)
			if err != nil {
				t.Fatal(err)
			}
			table := parsed.Table(pool, []string{firewalltest.Network}, func(role string) (pools []string) {
				for _, p := range topology.Peers() {
					if slices.Contains(p.Roles, role) {
						pools = append(pools, p.Name)
					}
				}
				return pools
			})
			if !table.Enabled {
				return // There is no table then.
			}
			rules, err := render(stateOf(topology, table), localInputs{})
			if err != nil {
				t.Fatal(err)
			}
			check := func(protocol policy.Protocol, port uint16, want []string) {
				t.Helper()
				var accepted []string
				for name, from := range firewalltest.From {
					if accepts(t, rules.text(true), policy.Packet{Protocol: protocol, Port: port, From: from}) {
						accepted = append(accepted, name)
					}
				}
				slices.Sort(accepted)
				if want := slices.Sorted(slices.Values(want)); !slices.Equal(accepted, want) {
					t.Errorf("%s %d accepts %v, want %v", protocol, port, accepted, want)
				}
			}
			// c.In lists the senders that every firewall admits, and c.Kept those that only a cloud's firewall blocks.
			check(policy.TCP, 80, slices.Concat(c.In, c.Kept))
			for _, n := range firewalltest.Needed {
				check(n.Protocol, n.Port, n.In)
			}
		})
	}
}

func stateOf(topology policy.Topology, table *agentv1.Firewall) *desired.State {
	s := state(nil)
	s.Machine.Vpn = &agentv1.VpnMember{Cidr: firewalltest.VPN, Port: uint32(firewalltest.Own.VPN)}
	s.Machine.Cidr, s.Machine.ServerRanges = firewalltest.Network, nil
	for _, r := range firewalltest.Own.Servers {
		s.Machine.ServerRanges = append(s.Machine.ServerRanges, r.String())
	}
	s.Pool.Firewall = table
	for _, p := range topology.Peers() {
		for _, h := range topology.Machines(p.Name) {
			m := &agentv1.Member{Name: h.Slot, Address: h.Addresses[0].String()}
			for _, a := range h.Addresses[1:] {
				m.FurtherAddresses = append(m.FurtherAddresses, a.String())
			}
			s.Members[p.Name] = append(s.Members[p.Name], m)
		}
	}
	return s
}

var sets = regexp.MustCompile(`(?s)set (\S+) \{[^}]*?elements = \{ ([^}]*) \}`)

// accepts reports whether the table's input chain accepts p as a new connection from outside the VPN. It interprets only the subset of
// nft(8) syntax that this package generates.
func accepts(t *testing.T, table string, p policy.Packet) bool {
	t.Helper()
	elements := map[string][]string{}
	for _, set := range sets.FindAllStringSubmatch(table, -1) {
		elements["@"+set[1]] = strings.Split(set[2], ", ")
	}
	anyElement := func(value string, f func(string) bool) bool {
		if strings.HasPrefix(value, "@") {
			return slices.ContainsFunc(elements[value], f)
		}
		return f(value)
	}
	_, chain, _ := strings.Cut(table, "chain input {")
	chain, _, _ = strings.Cut(chain, "\t}\n")
	family := map[bool]string{true: "ip", false: "ip6"}[p.From.Is4()]
lines:
	for _, line := range strings.Split(strings.TrimSpace(chain), "\n")[1:] {
		for words := strings.Fields(line); len(words) > 0; {
			matches := true
			switch words[0] {
			case "accept":
				return true
			case "drop":
				return false
			case "counter":
			case "iifname", "ct":
				matches = false
			case "meta":
				matches = words[2] == map[string]string{"ip": "ipv4", "ip6": "ipv6"}[family]
			case "icmp", "icmpv6":
				matches = p.Protocol == policy.ICMP && anyElement(words[2], func(kind string) bool { return kind == "echo-request" }) &&
					words[0] == map[string]string{"ip": "icmp", "ip6": "icmpv6"}[family]
			case "ip", "ip6":
				matches = words[0] == family && anyElement(words[2], func(text string) bool {
					prefix, err := netip.ParsePrefix(text)
					return (err == nil && prefix.Contains(p.From)) || text == p.From.String()
				})
			case "tcp", "udp":
				matches = words[0] == string(p.Protocol) && words[1] == "dport" && anyElement(words[2], func(text string) bool {
					first, last, _ := strings.Cut(text, "-")
					low, err := strconv.Atoi(first)
					high, err2 := strconv.Atoi(cmp.Or(last, first))
					return err == nil && err2 == nil && low <= int(p.Port) && int(p.Port) <= high
				})
			default:
				t.Fatal(fmt.Errorf("this test cannot interpret %q", line))
			}
			if !matches {
				continue lines
			}
			words = words[min(3, len(words)):]
		}
	}
	return false
}
