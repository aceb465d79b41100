package reach_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/reach"
	"github.com/provisionr/provisionr/server/state"
)

// providerOfNetwork has the provider of network N, whose range is 10.N.0.0/16.
var providerOfNetwork = []string{1: "ec2", 2: "google", 3: "ec2"}

// stateDuringMove returns a state in which pool "web" is moving to network number to. machines gives the number of its machines in each
// network. Pool "db" stays in network 1 and allows port 80 from "web".
func stateDuringMove(t *testing.T, to int, machines map[int]int, dbSpec string) *state.Snapshot {
	store := state.New()
	tx := store.Begin()
	put := func(row proto.Message, format string, args ...any) {
		if err := prototext.Unmarshal(fmt.Appendf(nil, format, args...), row); err != nil {
			t.Fatal(err)
		}
		tx.Put(row)
	}
	put(&provisionrv1.Provider{}, `metadata { name: "ec2" } spec { aws {} }`)
	put(&provisionrv1.Provider{}, `metadata { name: "google" } spec { gce {} }`)
	for n := 1; n < len(providerOfNetwork); n++ {
		put(&provisionrv1.Network{}, `metadata { name: "n%d" } spec { cidr: "10.%[1]d.0.0/16" provider: %q }`, n, providerOfNetwork[n])
		for i := range machines[n] {
			put(&provisionrv1.Machine{}, `metadata { name: "m-%d-%d" } spec { pool: "web" slot: "web-%[2]d" index: %[2]d network: "n%[1]d" provider: %[3]q }
				status { phase: PHASE_READY address: "10.%[1]d.%[4]d.%[5]d" }`, n, i+1, providerOfNetwork[n], i/100, 2*(i%100)+1)
		}
	}
	const rule = `firewall { ssh_from: "network" rules { name: "app" ports: "80" from: "pool:web" } }`
	put(&provisionrv1.Pool{}, `metadata { name: "db" } spec { provider: "ec2" network: "n1" %s %s }`, rule, dbSpec)
	put(&provisionrv1.Pool{}, `metadata { name: "web" } spec { provider: %q network: "n%d" hardware { disks { keep: true } } %s }`,
		providerOfNetwork[to], to, rule)
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	return store.Read()
}

// sources returns the sorted sources from which a pool's group in a network admits a TCP port.
func sources(s *state.Snapshot, pool string, network int, port uint16) (all []string) {
	for _, r := range reach.GroupOf(s, s.Pool(pool), providerOfNetwork[network], s.Network(fmt.Sprint("n", network))).Rules {
		if r.Protocol == "tcp" && r.Ports.Contains(port) && r.Pool == "" {
			all = append(all, r.From.String())
		} else if r.Protocol == "tcp" && r.Ports.Contains(port) {
			all = append(all, r.Pool)
		}
	}
	slices.Sort(all)
	return all
}

// Safeguard: During a move, firewall groups admit both the old machines and the new ones.
func TestGroupsFollowAMove(t *testing.T) {
	// Pool web moves from network 1 either to another provider (network 2) or within its provider (network 3), and has one machine on
	// each side. In want, "web" is a reference to web's own security group. That works only within one network, so machines elsewhere
	// are listed by address. Port 7448 is for copying disks between providers.
	acrossProviders, within := stateDuringMove(t, 2, map[int]int{1: 1, 2: 1}, ""), stateDuringMove(t, 3, map[int]int{1: 1, 3: 1}, "")
	for _, c := range []struct {
		what    string
		s       *state.Snapshot
		pool    string
		network int
		port    uint16
		want    []string
	}{
		{what: "the old place", s: acrossProviders, pool: "web", network: 1, port: 80, want: []string{"10.2.0.1/32", "web"}},
		{what: "the new place", s: acrossProviders, pool: "web", network: 2, port: 80, want: []string{"10.1.0.1/32", "web"}},
		{what: "a pool that refers to it", s: acrossProviders, pool: "db", network: 1, port: 80, want: []string{"10.2.0.1/32", "web"}},
		// SSH is allowed from "network", which means every network that the pool is in.
		{what: "its networks", s: acrossProviders, pool: "web", network: 1, port: 22, want: []string{"10.1.0.0/16", "10.2.0.0/16"}},
		{what: "another pool's network", s: acrossProviders, pool: "db", network: 1, port: 22, want: []string{"10.1.0.0/16"}},
		{what: "the copy", s: acrossProviders, pool: "web", network: 1, port: 7448, want: []string{"10.2.0.1/32", "web"}},
		{what: "no copy within a provider", s: within, pool: "web", network: 1, port: 7448},
		// Networks of one account may share a group, so both get the same rules, by address.
		{what: "the old network of one provider", s: within, pool: "web", network: 1, port: 80, want: []string{"10.1.0.1/32", "10.3.0.1/32"}},
		{what: "the new network of one provider", s: within, pool: "web", network: 3, port: 80, want: []string{"10.1.0.1/32", "10.3.0.1/32"}},
		{what: "afterwards", s: stateDuringMove(t, 2, map[int]int{2: 1}, ""), pool: "db", network: 1, port: 80, want: []string{"10.2.0.1/32"}},
		// Above EC2's limit of 300 rules, the network with the most machines is allowed by range.
		{what: "too many for EC2", s: stateDuringMove(t, 2, map[int]int{2: 299, 3: 1}, ""), pool: "db", network: 1, port: 80,
			want: []string{"10.2.0.0/16", "10.3.0.1/32"}},
	} {
		if diff := cmp.Diff(c.want, sources(c.s, c.pool, c.network, c.port)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.what, diff)
		}
	}
	for s, want := range map[*state.Snapshot]bool{acrossProviders: false, within: true} {
		if got := reach.GroupOf(s, s.Pool("web"), "ec2", s.Network("n1")).Shared; got != want {
			t.Errorf("towards %s the group is shared: %t", s.Pool("web").GetSpec().GetNetwork(), got)
		}
	}
}

// Safeguard: A move does not open a firewall group to a whole range if the machines have no firewall of their own.
func TestNoRangeWithoutAHostFirewall(t *testing.T) {
	s := stateDuringMove(t, 2, map[int]int{2: 400}, `mode: "audit"`)
	if got := sources(s, "db", 1, 80); len(got) != 400 {
		t.Errorf("%d sources, want each machine's address", len(got))
	}
}

// Slot web-1 has a machine in each network, so it appears twice. All machines reach db's port 80, but only the one in db's own network
// reaches SSH.
func TestListSeesBothPlaces(t *testing.T) {
	s := stateDuringMove(t, 2, map[int]int{1: 1, 2: 2}, "")
	for port, want := range map[uint32][]string{
		80: {"web-1 true", "web-1 true", "web-2 true"}, 22: {"web-1 false", "web-1 true", "web-2 false"},
	} {
		all, err := reach.List(s, &provisionrv1.ListReachRequest{To: "db", From: "web", Port: port}, everyPool)
		var got []string
		for _, r := range all {
			got = append(got, fmt.Sprint(r.From, " ", r.Open))
		}
		if slices.Sort(got); err != nil || !slices.Equal(got, want) {
			t.Errorf("port %d: got %q, %v, want %q", port, got, err, want)
		}
	}
}

func TestAccessLostByMove(t *testing.T) {
	s := stateDuringMove(t, 2, nil, "")
	side, _, err := reach.Policies(s, s.Pool("db"))
	got := reach.AccessLostByMove(side, side, "web", []netip.Addr{netip.MustParseAddr("10.1.0.0")}, netip.MustParseAddr("10.2.0.0"))
	if err != nil || len(got) != 1 || fmt.Sprint(got[0].Ports) != "[22]" {
		t.Errorf("got %v, %v, want the port that only its network may reach", got, err)
	}
}

func TestGroupKeepsAMovedPortUntilTheChangeIsProven(t *testing.T) {
	for name, c := range map[string]struct {
		ports        string
		proven, want bool
	}{
		"a move":        {`["443", "9090"]`, false, true},
		"a proven move": {`["443", "9090"]`, true, false},
		"a removal":     {`["443"]`, false, false},
	} {
		store := state.New()
		tx := store.Begin()
		put := func(row proto.Message, format string, args ...any) {
			if err := prototext.Unmarshal(fmt.Appendf(nil, format, args...), row); err != nil {
				t.Fatal(err)
			}
			tx.Put(row)
		}
		const spec = `spec { provider: "ec2" network: "n1" firewall { rules { name: "app" ports: %s from: "any" } } }`
		put(&provisionrv1.Provider{}, `metadata { name: "ec2" } spec { aws {} }`)
		put(&provisionrv1.Network{}, `metadata { name: "n1" } spec { cidr: "10.1.0.0/16" provider: "ec2" }`)
		put(&provisionrv1.Revision{}, `pool: "web" generation: 1 proven: true `+spec, `["443", "8080"]`)
		put(&provisionrv1.Revision{}, `pool: "web" generation: 2 proven: %v `+spec, c.proven, c.ports)
		put(&provisionrv1.Pool{}, `metadata { name: "web" generation: 2 } rollout { settled: 2 } `+spec, c.ports)
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		if open := len(sources(store.Read(), "web", 1, 8080)) > 0; open != c.want {
			t.Errorf("%s in its last wave: port 8080 open = %v, want %v", name, open, c.want)
		}
	}
}
