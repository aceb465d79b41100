package vpn

import (
	"context"
	"encoding/base64"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func key(b byte) string {
	return base64.StdEncoding.EncodeToString([]byte(strings.Repeat(string(rune(b)), wgtypes.KeyLen)))
}

// state returns the desired state of machine m-1, in a VPN that consists of itself and the given nodes.
func state(nodes ...*agentv1.VpnNode) *desired.State {
	return &desired.State{
		Machine: &agentv1.MachineComponent{MachineId: "m-1", Cidr: "10.0.0.0/24", Vpn: &agentv1.VpnMember{Cidr: "10.99.0.0/24", Address: "10.99.0.1"}},
		Pool:    &agentv1.PoolComponent{}, VPN: append([]*agentv1.VpnNode{{Name: "a-1", MachineId: "m-1", PublicKey: key('1'), Address: "10.99.0.1", Routes: []string{"10.1.0.0/16"}}}, nodes...),
	}
}

// describePlan returns a line "NAME ENDPOINT ALLOWED-IPS" for each planned peer, followed by the routes, or else the error's text.
func describePlan(t *testing.T, s *desired.State) string {
	t.Helper()
	c, err := plan(s)
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	for _, p := range c.peers {
		b.WriteString(p.name + " " + formatEndpoint(p.endpoint) + " " + formatRanges(p.allowed) + "\n")
	}
	return b.String() + "routes " + formatRanges(c.routes)
}

func TestPlan(t *testing.T) {
	b2 := &agentv1.VpnNode{Name: "b-2", MachineId: "m-2", PublicKey: key('2'), Address: "10.99.0.2", Endpoint: "10.0.0.2:51820"}
	relay := &agentv1.VpnNode{Name: "r-3", MachineId: "m-3", PublicKey: key('3'), Address: "10.99.0.3", Endpoint: "192.0.2.3:51820", Relay: true}
	far := &agentv1.VpnNode{Name: "f-4", MachineId: "m-4", PublicKey: key('4'), Address: "10.99.0.4", Via: "m-3", Routes: []string{"10.4.0.0/16", "10.99.0.128/25"}}
	admin := &agentv1.VpnNode{Name: "alice", PublicKey: key('5'), Address: "10.99.0.5", Routes: []string{"192.168.7.0/24"}}
	gateway := func(name, id string, k byte) *agentv1.VpnNode {
		return &agentv1.VpnNode{Name: name, MachineId: id, PublicKey: key(k), Address: "10.99.0." + string(rune(k)), Gateway: true, Routes: []string{"10.0.0.0/8", "10.1.0.0/16"}}
	}
	via := func(n *agentv1.VpnNode, id string) *agentv1.VpnNode {
		return &agentv1.VpnNode{Name: n.Name, MachineId: n.MachineId, PublicKey: n.PublicKey, Address: n.Address, Routes: n.Routes, Via: id}
	}
	for name, c := range map[string]struct {
		nodes []*agentv1.VpnNode
		want  string
	}{
		"full mesh":                      {[]*agentv1.VpnNode{relay, b2}, "b-2 10.0.0.2:51820 10.99.0.2/32\nr-3 192.0.2.3:51820 10.99.0.3/32\nroutes "},
		"behind a relay":                 {[]*agentv1.VpnNode{far, relay}, "r-3 192.0.2.3:51820 10.4.0.0/16,10.99.0.3/32,10.99.0.4/32,10.99.0.128/25\nroutes 10.4.0.0/16"},
		"behind ourselves":               {[]*agentv1.VpnNode{via(far, "m-1")}, "f-4 none 10.4.0.0/16,10.99.0.4/32,10.99.0.128/25\nroutes 10.4.0.0/16"},
		"behind a relay that is unknown": {[]*agentv1.VpnNode{via(far, "m-9")}, "f-4 none 10.4.0.0/16,10.99.0.4/32,10.99.0.128/25\nroutes 10.4.0.0/16"},
		// Relays do not chain, so f-4 is unreachable.
		"behind a relay behind a relay": {[]*agentv1.VpnNode{relay, via(b2, "m-3"), via(far, "m-2")},
			"r-3 192.0.2.3:51820 10.99.0.2/32,10.99.0.3/32\nroutes "},
		"a person's device": {[]*agentv1.VpnNode{admin}, "alice none 10.99.0.5/32,192.168.7.0/24\nroutes 192.168.7.0/24"},
		// 10.0.0.0/8 goes to the first gateway by name. 10.1.0.0/16 is behind this machine, so neither gets it.
		"two gateways, one of ours": {[]*agentv1.VpnNode{gateway("g-2", "m-7", '7'), gateway("g-1", "m-6", '6')},
			"g-1 none 10.0.0.0/8,10.99.0.6/32\ng-2 none 10.99.0.7/32\nroutes 10.0.0.0/8"},
		"no key yet": {[]*agentv1.VpnNode{{Name: "x", MachineId: "m-8", Address: "10.99.0.8"}}, "routes "},
		"rubbish key": {[]*agentv1.VpnNode{{Name: "x", PublicKey: "AAAA", Address: "10.99.0.8"}},
			`cannot use public key "AAAA" of VPN node x`},
		"rubbish endpoint": {[]*agentv1.VpnNode{{Name: "x", PublicKey: key('8'), Address: "10.99.0.8", Endpoint: "x:y"}},
			`cannot use endpoint "x:y" of VPN node x`},
	} {
		if diff := cmp.Diff(c.want, describePlan(t, state(c.nodes...))); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// A change of the fingerprint must be confirmed not to disconnect the machine. A new routed range changes it, but a new peer does not.
func TestFingerprint(t *testing.T) {
	guard := func(s *desired.State) string {
		h, _, _ := hosttest.New(t)
		all := New(s, &h)
		return all[len(all)-1].Traits().Guard().Fingerprint
	}
	b2 := &agentv1.VpnNode{Name: "b-2", MachineId: "m-2", PublicKey: key('2'), Address: "10.99.0.2"}
	gateway := &agentv1.VpnNode{Name: "b-2", MachineId: "m-2", PublicKey: key('2'), Address: "10.99.0.2", Routes: []string{"10.5.0.0/16"}}
	if alone, two, routed := guard(state()), guard(state(b2)), guard(state(gateway)); alone != two || alone == routed {
		t.Errorf("alone %q, with a peer %q, with a gateway %q, want only the last to differ", alone, two, routed)
	}
}

func TestOnlyTheKeyIsCreatedWithoutAnAddress(t *testing.T) {
	h, _, _ := hosttest.New(t)
	s := state()
	s.Machine.Vpn.Address = ""
	all := New(s, &h)
	if len(all) != 1 {
		t.Fatalf("%d resources, want 1", len(all))
	}
	if k, err := PublicKey(&h); k != "" || err != nil {
		t.Errorf("key = %q, %v, want none yet", k, err)
	}
	if d, err := all[0].Check(t.Context()); err != nil || d.Empty() {
		t.Errorf("Check before Apply = %q, %v, want a diff", d.Diff, err)
	}
	if err := all[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	first, err := PublicKey(&h)
	if err != nil || len(first) != 44 {
		t.Errorf("key = %q, %v, want 44 characters of base64", first, err)
	}
	if err := all[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if again, err := PublicKey(&h); again != first || err != nil {
		t.Errorf("key after a second Apply = %q, %v, want the same", again, err)
	}
	raw, err := readKey(&h)
	if err != nil || raw.PublicKey().String() != first {
		t.Errorf("WireGuard's own public key is another one, %v", err)
	}
}

// TestCompare modifies a correct WireGuard device, and expects a number of diff lines and of peers to reconfigure. A changed value
// gives two lines, old and new. A peer at another endpoint is left alone while its handshake is recent, because it may have roamed.
func TestCompare(t *testing.T) {
	private, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		t.Fatal(err)
	}
	c := config{port: 51820, keepalive: true, peers: []peer{{
		name: "b-2", key: wgtypes.Key{2}, endpoint: netip.MustParseAddrPort("10.0.0.2:51820"), allowed: []netip.Prefix{netip.MustParsePrefix("10.99.0.2/32")},
	}}}
	now := time.Unix(1e9, 0)
	desiredDevice := func() *wgtypes.Device {
		return &wgtypes.Device{PrivateKey: private, ListenPort: 51820, Peers: []wgtypes.Peer{{
			PublicKey: wgtypes.Key{2}, Endpoint: &net.UDPAddr{IP: net.IPv4(10, 0, 0, 2), Port: 51820},
			PersistentKeepaliveInterval: keepaliveEvery, LastHandshakeTime: now, AllowedIPs: []net.IPNet{*rtnl.IPNet(c.peers[0].allowed[0])},
		}}}
	}
	for name, tt := range map[string]struct {
		modify func(*wgtypes.Device)
		lines  int
		peers  int
	}{
		"as desired":              {func(*wgtypes.Device) {}, 0, 0},
		"silent where it belongs": {func(d *wgtypes.Device) { d.Peers[0].LastHandshakeTime = time.Time{} }, 0, 0},
		"roamed and alive":        {func(d *wgtypes.Device) { d.Peers[0].Endpoint.Port = 9 }, 0, 0},
		"elsewhere and lost":      {func(d *wgtypes.Device) { d.Peers[0].Endpoint, d.Peers[0].LastHandshakeTime = nil, time.Time{} }, 2, 1},
		"another key":             {func(d *wgtypes.Device) { d.PrivateKey = wgtypes.Key{9} }, 1, 0},
		"another port":            {func(d *wgtypes.Device) { d.ListenPort = 9 }, 2, 0},
		"a peer too many":         {func(d *wgtypes.Device) { d.Peers = append(d.Peers, wgtypes.Peer{PublicKey: wgtypes.Key{7}}) }, 1, 1},
		"a peer too few":          {func(d *wgtypes.Device) { d.Peers = nil }, 1, 1},
		"other ranges behind it":  {func(d *wgtypes.Device) { d.Peers[0].AllowedIPs = nil }, 2, 1},
		"no keepalive":            {func(d *wgtypes.Device) { d.Peers[0].PersistentKeepaliveInterval = 0 }, 2, 1},
	} {
		d := desiredDevice()
		tt.modify(d)
		change, lines := c.compare(d, private, now)
		if len(lines) != tt.lines || len(change.Peers) != tt.peers {
			t.Errorf("%s: %q, %+v, want %d diff lines and %d changed peers", name, lines, change, tt.lines, tt.peers)
		}
		for _, line := range lines {
			if strings.Contains(line, private.String()) {
				t.Errorf("%s: the private key is shown", name)
			}
		}
	}
}

func TestNoProgram(t *testing.T) {
	h, _, _ := hosttest.New(t)
	tun := &tunnel{host: &h}
	if err := tun.startProgram(t.Context()); err == nil || !strings.Contains(err.Error(), "no WireGuard") {
		t.Errorf("got %v, want an error that the kernel has no WireGuard", err)
	}
}

type programAt string

func (p programAt) Program(context.Context, string) (string, error) { return string(p), nil }

func TestAnotherBuildRestartsNothing(t *testing.T) {
	h, _, units := hosttest.New(t)
	units.Set(unit, host.Unit{Load: "loaded", Active: "active", Sub: "running"})
	tun := &tunnel{host: &h, path: "/new", programs: programAt("/new")}
	if err := tun.ensureProgram(t.Context()); err != nil {
		t.Fatal(err)
	}
	if diff, err := tun.checkUnit(t.Context()); diff != "" || err != nil || slices.Contains(units.Log(), "restart "+unit) {
		t.Errorf("got %q, %v after %q, want the unit written and not restarted", diff, err, units.Log())
	}
}

func TestForwardingGoesBackToWhatItWas(t *testing.T) {
	for before, after := range map[string]string{"0\n": "0\n", "1\n": "1\n"} {
		h, _, _ := hosttest.New(t)
		if err := h.MkdirAll("/proc/sys/net/ipv4", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := h.WriteFile(forward4, []byte(before), host.Attributes{}); err != nil {
			t.Fatal(err)
		}
		on := &tunnel{host: &h, config: config{address: netip.MustParsePrefix("10.99.0.1/24"), forward: true}}
		if err := on.applyForwarding(); err != nil {
			t.Fatal(err)
		}
		if d, err := on.checkForwarding(); d != "" || err != nil {
			t.Errorf("on: %q, %v", d, err)
		}
		off := &tunnel{host: &h}
		if err := off.applyForwarding(); err != nil {
			t.Fatal(err)
		}
		if got, err := h.ReadFile(forward4); string(got) != after || err != nil {
			t.Errorf("it was %q and is %q, %v", before, got, err)
		}
	}
}

func TestFrozenWireGuardBlocksAtMostOneGoroutine(t *testing.T) {
	thaw := make(chan struct{})
	var started atomic.Int32
	frozen := func(*wgctrl.Client) (*wgtypes.Device, error) {
		started.Add(1)
		<-thaw
		return nil, nil
	}
	for range 3 {
		if _, err := callWireGuard(10*time.Millisecond, frozen); err == nil {
			t.Error("got an answer, want a time-out")
		}
	}
	close(thaw)
	if _, err := callWireGuard(deviceTimeout, frozen); err != nil || started.Load() > 2 {
		t.Errorf("after the thaw: %v and %d requests in all, want no error and 2", err, started.Load())
	}
}

func TestAnInterfaceIsRemovedAlsoWithoutItsKey(t *testing.T) {
	h, _, _ := hosttest.New(t)
	s := &desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{}}
	if list := New(s, &h); len(list) > 0 {
		t.Errorf("never in a VPN: %d resources, want none", len(list))
	}
	if err := (&tunnel{host: &h}).markInstalled(); err != nil {
		t.Fatal(err)
	}
	if list := New(s, &h); len(list) != 1 {
		t.Errorf("%d resources, want 1", len(list))
	}
}

func TestTheCheckDoesNotFetchTheProgram(t *testing.T) {
	h, _, u := hosttest.New(t)
	u.Set(unit, host.Unit{Load: "loaded", Active: "active"})
	s := state()
	s.Machine.Programs = map[string][]byte{program + "/" + runtime.GOARCH: make([]byte, 32)}
	// There is no store of programs at all.
	tn := &tunnel{host: &h, path: programPath(s)}
	if d, err := tn.checkUnit(t.Context()); err != nil || !strings.Contains(d, "ExecStart=/usr/local/lib/provisionr/wireguard-000000000000 %i") {
		t.Errorf("checkUnit = %q, %v, want a diff with the program's path", d, err)
	}
}
