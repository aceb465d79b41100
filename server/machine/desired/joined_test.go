package desired

import (
	"fmt"
	"strings"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// joinedState returns a state with one machine in each of four pools: "east" and "hub" in network a, and "open" and "west" in network
// b. "hub" is a relay, and "hub" and "open" have public addresses. vpn and b are added to the specs of the VPN and of network b.
func joinedState(t *testing.T, vpn, b string) *state.Store {
	all := vpnRows(0, map[string]*provisionrv1.PoolVpn{"east": {}, "hub": {Relay: true}, "open": {}, "west": {}}, 1)
	for _, row := range all {
		m, ok := row.(*provisionrv1.Machine)
		if !ok {
			continue
		}
		if m.Spec.Network = "a"; m.Spec.Pool > "hub" {
			m.Spec.Network, m.Status.Address = "b", strings.Replace(m.Status.Address, "10.", "11.", 1)
		}
		if public := map[string]string{"hub": "192.0.2.2", "open": "192.0.2.3"}[m.Spec.Pool]; public != "" {
			m.Spec.Placement, m.Status.PublicAddress = &provisionrv1.Placement{PublicAddress: true}, public
		}
	}
	store := state.New()
	putRows(t, store, append(all,
		&provisionrv1.Vpn{Metadata: named("wg"), Spec: parse(t, `cidr: "10.99.0.0/16" `+vpn, &provisionrv1.VpnSpec{})},
		&provisionrv1.Network{Metadata: named("a"), Spec: &provisionrv1.NetworkSpec{Cidr: "10.0.0.0/12"}},
		&provisionrv1.Network{Metadata: named("b"), Spec: parse(t, `cidr: "11.0.0.0/12" `+b, &provisionrv1.NetworkSpec{})})...)
	return store
}

// A VPN that lists networks carries the traffic between their ordinary addresses. Each case checks the WireGuard peer entry that the
// machine of pool viewer gets for the machine of pool node. want has the form "ENDPOINT via RELAY [ROUTED RANGES] KEEPALIVE".
//
// Across networks, a node's endpoint is its public address, with keepalives. A private node has no endpoint and must connect first, and
// two private nodes need the relay. If the networks are routed to each other, the private endpoint works.
func TestVpnJoinsNetworks(t *testing.T) {
	const joins = `networks: ["a", "b"] `
	for _, c := range []struct{ name, vpn, b, viewer, node, want string }{
		{"nothing is listed", "", "", "east", "open", "11.3.0.1:51820 via  [] false"},
		{"the same network", joins, "", "west", "open", "11.3.0.1:51820 via  [] false"},
		{"a public node", joins, "", "east", "open", "192.0.2.3:51820 via  [11.3.0.1/32] true"},
		{"a node that calls", joins, "", "open", "east", " via  [10.1.0.1/32] false"},
		{"two private nodes", joins, "", "east", "west", " via m-hub-1 [11.4.0.1/32] false"},
		{"and back", joins, "", "west", "east", " via m-hub-1 [10.1.0.1/32] false"},
		{"a relay knows its own network too", joins, "", "hub", "east", "10.1.0.1:51820 via  [10.1.0.1/32] false"},
		{"routed networks", joins, `routed_to: "a"`, "east", "west", "11.4.0.1:51820 via  [11.4.0.1/32] false"},
		{"above the mesh limit", joins + "mesh_limit: 2", "", "west", "hub", "192.0.2.2:51820 via  [10.0.0.0/12] true"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := vpnSeenBy(t, joinedState(t, c.vpn, c.b).Read(), "m-"+c.viewer+"-1")[c.node+"-1"]
			got := fmt.Sprintf("%s via %s %v %v", n.GetEndpoint(), n.GetVia(), n.GetJoined(), n.GetKeepalive())
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// Each machine routes the other network's range into the VPN (the first list). Only the relay forwards both ranges (the second).
func TestVpnMembersKnowTheJoinedRanges(t *testing.T) {
	s := joinedState(t, `networks: ["a", "b"]`, "").Read()
	for id, want := range map[string]string{"m-west-1": "[10.0.0.0/12] []", "m-hub-1": "[11.0.0.0/12] [10.0.0.0/12 11.0.0.0/12]"} {
		c, err := new(Compiler).Compile(s, id)
		if err != nil {
			t.Fatal(err)
		}
		member := decode(t, c, "machine", &agentv1.MachineComponent{}).GetVpn()
		if got := fmt.Sprint(member.GetJoined(), member.GetRelayed()); got != want {
			t.Errorf("%s has %s, want %s", id, got, want)
		}
	}
}

func TestAPublicAddressReachesThePeers(t *testing.T) {
	store, compiler := joinedState(t, `networks: ["a", "b"]`, ""), new(Compiler)
	before, m := compiler.Hash(store.Read(), "m-east-1"), state.ShallowCopy(store.Read().Machine("m-open-1"))
	m.Status = state.ShallowCopy(m.Status)
	m.Status.PublicAddress = "192.0.2.9"
	if putRows(t, store, m); compiler.Hash(store.Read(), "m-east-1") == before {
		t.Error("the desired state of a peer has stayed the same")
	}
}
