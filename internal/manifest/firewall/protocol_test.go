package firewall

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestParseProtocol(t *testing.T) {
	for text, want := range map[string]Protocol{
		"": TCP, "6": TCP, "017": UDP, "vrrp": "112", "112": "112", "253": "253", "any": All, "58": ICMP6, "0": "", "256": "", "vrp": "",
	} {
		if got, err := ParseProtocol(text); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q and %v, want %q", text, got, err, want)
		}
	}
}

func FuzzParseProtocol(f *testing.F) {
	f.Add("112")
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := ParseProtocol(text); err == nil {
			for _, written := range []string{p.Name(), p.wire()} {
				if again, _ := ParseProtocol(written); again != p {
					t.Errorf("%q is written as %q, which is %q", p, written, again)
				}
			}
		}
	})
}

// For random rules, the cloud group must agree with the host firewall on every protocol, unless it is stricter and reports that.
func TestCloudAdmitsNoDroppedProtocol(t *testing.T) {
	sources := []string{"any", "network", "self", "pool:db", "pool:far", "machine:web-1", "10.88.0.0/28", "192.0.2.0/24", "2001:db8::/32"}
	froms := addrs("10.88.0.1", "10.88.0.10", "10.88.0.11", "10.88.0.20", "10.88.0.77", "10.99.0.5", "192.0.2.9", "2001:db8:1::10", "2a00::1")
	rapid.Check(t, func(t *rapid.T) {
		f := &provisionrv1.Firewall{}
		for i := range rapid.IntRange(1, 4).Draw(t, "rules") {
			r := &provisionrv1.FirewallRule{
				Name: fmt.Sprint("r", i), Protocol: rapid.SampledFrom([]string{"tcp", "udp", "any", "vrrp", "icmp", "icmpv6"}).Draw(t, "protocol"),
				Drop: rapid.Bool().Draw(t, "drop"), From: rapid.SliceOfN(rapid.SampledFrom(sources), 1, 2).Draw(t, "from"),
			}
			if Protocol(r.Protocol).HasPorts() {
				r.Ports = []string{"80"}
			}
			f.Rules = append(f.Rules, r)
		}
		parsed, err := Parse(f)
		if err != nil {
			t.Fatal(err)
		}
		rules, blocked := parsed.Cloud(own, testTopology)
		for _, from := range froms {
			for _, p := range []Packet{
				{Protocol: TCP, Port: 80}, {Protocol: TCP, Port: 81}, {Protocol: UDP, Port: 80}, {Protocol: ICMP}, {Protocol: "112"}, {Protocol: "50"},
			} {
				p.From = from
				rule, ok := parsed.Policy(own).Decide(testTopology, p)
				if host, cloud := ok && !rule.Drop, admits(testTopology, rules, p); host != cloud && (cloud || len(blocked) == 0) {
					t.Fatalf("%v: host %v by %q, cloud %v\n%v", p, host, rule.Name, cloud, rules)
				}
			}
			if rule, _ := parsed.Policy(own).Decide(testTopology, Packet{Protocol: TCP, Port: port.Canary, From: from}); !rule.Drop {
				t.Fatalf("rule %q admits the canary port", rule.Name)
			}
		}
	})
}

// Widening a rule from VRRP to any protocol newly admits TCP, UDP and all unnamed protocols, but not VRRP, which was admitted before.
func TestGainedNamesProtocols(t *testing.T) {
	side := func(rules ...*provisionrv1.FirewallRule) Side {
		f, _ := Parse(&provisionrv1.Firewall{Rules: rules})
		return Side{Policy: f.Policy(own), World: testTopology}
	}
	vrrp := &provisionrv1.FirewallRule{Protocol: "vrrp", From: []string{"self"}}
	gained, _ := Gained(side(vrrp), side(&provisionrv1.FirewallRule{Protocol: "any", From: []string{"self"}}))
	var got []Protocol
	for _, traffic := range gained {
		got = append(got, traffic.Protocol)
	}
	if want := []Protocol{TCP, UDP, All}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Generation N configures port 2200+N. A machine uses the port of the generation that it applied, unless changing the port failed. It
// then uses that of its last proven generation, or 22.
func TestSSHPortFollowsTheMachine(t *testing.T) {
	specAt := func(generation uint64) *provisionrv1.PoolSpec {
		return &provisionrv1.PoolSpec{Ssh: &provisionrv1.Ssh{Port: 2200 + uint32(generation)}}
	}
	for _, c := range []struct {
		applied, proven uint64
		fails           string
		want            uint16
	}{
		{applied: 0, proven: 0, want: 22},
		{applied: 1, proven: 1, want: 2201},
		{applied: 2, proven: 1, fails: "service/web", want: 2202}, // The failure is unrelated to sshd.
		{applied: 2, proven: 1, fails: "sshd/port", want: 2201},
		{applied: 1, proven: 0, fails: "sshd/port", want: 22},
	} {
		agent := &provisionrv1.AgentStatus{PoolGeneration: c.applied, Failure: &provisionrv1.Failure{Subject: c.fails}}
		m := &provisionrv1.Machine{Status: &provisionrv1.MachineStatus{Agent: agent, ProvenGeneration: c.proven}}
		if got := SSHPortOf(m, specAt); got != c.want {
			t.Errorf("%+v: got %d, want %d", c, got, c.want)
		}
	}
}
