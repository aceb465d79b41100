package network

import (
	"net/netip"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestParse(t *testing.T) {
	newNetwork := func(name, cidr, gateway string) *provisionrv1.Network {
		return &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: name}, Spec: &provisionrv1.NetworkSpec{Cidr: cidr, Gateway: gateway},
		}
	}
	for _, test := range []struct{ cidr, gateway, wantGateway string }{
		{"10.88.0.0/24", "", "10.88.0.1"},
		{"10.88.0.7/24", "", "10.88.0.1"},
		{"10.88.0.0/16", "10.88.255.254", "10.88.255.254"},
	} {
		n, err := Parse(newNetwork("local", test.cidr, test.gateway))
		if err != nil || n.Gateway.String() != test.wantGateway || n.Prefix != n.Prefix.Masked() {
			t.Errorf("%s gateway %q: got %+v, %v; want a masked prefix and gateway %s", test.cidr, test.gateway, n, err, test.wantGateway)
		}
	}
	for _, bad := range []*provisionrv1.Network{
		newNetwork("", "10.88.0.0/24", ""),           // no name
		newNetwork("../x", "10.88.0.0/24", ""),       // unsafe name
		newNetwork("a", "10.88.0.0", ""),             // no prefix length
		newNetwork("a", "fd00::/64", ""),             // IPv6
		newNetwork("a", "10.0.0.0/30", ""),           // too small
		newNetwork("a", "0.0.0.0/0", ""),             // too large
		newNetwork("a", "10.88.0.0/24", "10.89.0.1"), // gateway outside the range
		newNetwork("a", "10.88.0.0/24", "10.88.0.0"), // gateway is the network address
		newNetwork("a", "10.88.0.0/24", "x"),         // malformed gateway
		nil,
	} {
		if _, err := Parse(bad); provider.KindOf(err) != provider.Invalid {
			t.Errorf("Parse(%v) returned %v, want an Invalid error", bad, err)
		}
	}
}

func TestRuleset(t *testing.T) {
	prefix := netip.MustParsePrefix("10.88.0.0/24")
	networks := map[string]Network{"b": {Name: "b", Prefix: netip.MustParsePrefix("10.89.0.0/24")}, "a": {Name: "a", Prefix: prefix}}
	got := ruleset("provisionr-c1", "c1", networks)
	for _, want := range []string{
		"table inet provisionr-c1 {}\ndelete table inet provisionr-c1\n",
		`ip saddr 10.88.0.0/24 ip daddr != 10.88.0.0/24 oifname != "` + bridgeName("c1", "a") + `" oifgroup != `,
		`oifname "` + bridgeName("c1", "b") + `" drop`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	for range 10 {
		if again := ruleset("provisionr-c1", "c1", networks); again != got {
			t.Fatal("the rules depend on the order of a map")
		}
	}
}

func TestHostResolvers(t *testing.T) {
	for name, test := range map[string]struct {
		files map[string]string
		want  string
	}{
		"plain file": {
			files: map[string]string{"etc/resolv.conf": "# x\nsearch a\nnameserver 192.0.2.1\nnameserver  192.0.2.2 # y\n"},
			want:  "192.0.2.1 192.0.2.2",
		},
		"systemd-resolved stub": {
			files: map[string]string{"etc/resolv.conf": "nameserver 127.0.0.53\n", "run/systemd/resolve/resolv.conf": "nameserver 192.0.2.3\n"},
			want:  "192.0.2.3",
		},
		"only IPv6": {files: map[string]string{"etc/resolv.conf": "nameserver 2001:db8::1\n"}, want: ""},
		"more than three servers": {
			files: map[string]string{"etc/resolv.conf": "nameserver 192.0.2.1\nnameserver 192.0.2.2\nnameserver 192.0.2.3\nnameserver 192.0.2.4\n"},
			want:  "192.0.2.1 192.0.2.2 192.0.2.3",
		},
		"duplicate and malformed lines": {
			files: map[string]string{"etc/resolv.conf": "nameserver 192.0.2.1\nnameserver 192.0.2.1\nnameserver nonsense\nnameserver\n"},
			want:  "192.0.2.1",
		},
		"no files": {files: nil, want: ""},
	} {
		root := fstest.MapFS{}
		for path, content := range test.files {
			root[path] = &fstest.MapFile{Data: []byte(content)}
		}
		servers, err := hostResolvers(root)
		var got []string
		for _, s := range servers {
			got = append(got, s.String())
		}
		if diff := cmp.Diff(test.want, strings.Join(got, " ")); err != nil || diff != "" {
			t.Errorf("%s: error %v, servers (-want +got):\n%s", name, err, diff)
		}
	}
}

func TestPlaceValidatesNetworkAndAddress(t *testing.T) {
	n := Network{Name: "a", Prefix: netip.MustParsePrefix("10.88.0.0/24"), Gateway: netip.MustParseAddr("10.88.0.1")}
	m := &Manager{networks: map[string]Network{"a": n}}
	got, address, err := m.Place(&provisionrv1.LaunchRequest{Network: "a", Address: "10.88.0.7"})
	if err != nil || got != n || address.String() != "10.88.0.7/24" {
		t.Errorf("placed in %v at %v, %v; want network a at 10.88.0.7/24", got, address, err)
	}
	// An unknown network and the gateway's own address are rejected.
	for network, address := range map[string]string{"b": "10.88.0.7", "a": "10.88.0.1"} {
		if _, _, err := m.Place(&provisionrv1.LaunchRequest{Network: network, Address: address}); err == nil {
			t.Errorf("%s in %s was accepted", address, network)
		}
	}
}
