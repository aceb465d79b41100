package network

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/need"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func state(n *agentv1.Networking) *desired.State {
	return &desired.State{Machine: &agentv1.MachineComponent{Address: "10.0.0.1"}, Pool: &agentv1.PoolComponent{Networking: n}}
}

// mustConverge checks that the diff contains each of want, applies it, and checks that no diff remains.
func mustConverge(t *testing.T, h *host.Host, n *agentv1.Networking, want ...string) {
	t.Helper()
	r := New(state(n), h)[0]
	d, err := r.Check(t.Context())
	if err != nil || d.Empty() {
		t.Fatalf("Check before Apply = %q, %v, want a diff", d.Diff, err)
	}
	for _, w := range want {
		if !strings.Contains(d.Diff, w) {
			t.Errorf("diff does not say %q:\n%s", w, d.Diff)
		}
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
	}
}

func sh(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// TestKernel changes a real interface, in a network namespace of its own.
func TestKernel(t *testing.T) {
	need.Program(t, "ip")
	if !hosttest.InNamespace(t) {
		return
	}
	sh(t, "ip link set lo up; ip link add eth0 type veth peer name far; ip link set eth0 addrgenmode none; ip link set far addrgenmode none; ip address add 10.0.0.1/24 dev eth0; ip link set eth0 up; ip link set far up; ip route add default via 10.0.0.254")
	h, _, _ := hosttest.New(t)
	index := strings.TrimSpace(sh(t, "ip -o link show eth0 | cut -d: -f1"))
	links := filepath.Join(h.Root, "run/systemd/netif/links")
	if err := os.MkdirAll(links, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(links, index), []byte("ADMIN_STATE=configured\nNETWORK_FILE=/etc/systemd/network/10-eth0.network\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if len(New(state(nil), &h)) != 0 {
		t.Error("got a resource without any networking settings")
	}
	// Apply a full configuration.
	full := &agentv1.Networking{Mtu: 1400, Addresses: []string{"192.0.2.7/24", "fd00::7/64", "10.0.0.1/24"}, Routes: []*agentv1.Route{
		{To: "10.9.0.0/16", Via: "10.0.0.9"}, {To: "10.8.0.0/16", Via: "192.0.2.1", Metric: 5}, {To: "fd09::/64", Via: "fd00::1"},
	}}
	before := sh(t, "ip address show; ip route show; ip -6 route show")
	guarded := New(state(full), &h)[0]
	undo, err := guarded.Traits().Guard().Undo(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	mustConverge(t, &h, full, "-mtu 1500", "+mtu 1400", "+address 192.0.2.7/24", "+route 10.8.0.0/16 via 192.0.2.1 dev eth0 metric 5",
		"50-provisionr.conf: missing")
	if out := sh(t, "ip address show eth0; ip route show; ip -6 route show"); !strings.Contains(out, "mtu 1400") || !strings.Contains(out, "192.0.2.7/24") ||
		!strings.Contains(out, "10.8.0.0/16 via 192.0.2.1 dev eth0 proto static metric 5") || !strings.Contains(out, "fd09::/64 via fd00::1") {
		t.Errorf("the kernel lacks some of the settings:\n%s", out)
	}
	// The undo commands restore the original state.
	for _, c := range undo.Commands {
		if out, err := exec.Command(c[0], c[1:]...).CombinedOutput(); err != nil {
			t.Errorf("%v: %v: %s", c, err, out)
		}
	}
	if after := sh(t, "ip address show; ip route show; ip -6 route show"); after != before {
		t.Errorf("after the undo:\n%s\nbefore:\n%s", after, before)
	}
	// A real undo also restores the files. Here the record of the agent's additions remains, so the next two runs repair drift.
	mustConverge(t, &h, full, "+address 192.0.2.7/24")
	sh(t, "ip address del 192.0.2.7/24 dev eth0")
	mustConverge(t, &h, full, "+address 192.0.2.7/24")
	// Settings that leave the manifest are removed.
	mustConverge(t, &h, &agentv1.Networking{Addresses: []string{"fd00::7/64"}}, "-mtu 1400", "+mtu 1500", "-address 192.0.2.7/24",
		"-route 10.9.0.0/16")
	mustConverge(t, &h, nil, "-address fd00::7/64", "50-provisionr.conf: exists, wanted absent")
	if after := sh(t, "ip address show; ip route show; ip -6 route show"); after != before {
		t.Errorf("after all was taken out:\n%s\nbefore:\n%s", after, before)
	}
	if len(New(state(nil), &h)) != 0 {
		t.Error("the record of additions was not deleted")
	}
	unreachable := New(state(&agentv1.Networking{Routes: []*agentv1.Route{{To: "10.9.0.0/16", Via: "203.0.113.1"}}}), &h)[0]
	if err := unreachable.Apply(t.Context()); err == nil {
		t.Error("Apply accepted a route with an unreachable gateway")
	}
}

func TestBadConfig(t *testing.T) {
	h, _, _ := hosttest.New(t)
	for i, n := range []*agentv1.Networking{
		// No prefix length.
		{Addresses: []string{"10.0.0.1"}},
		// An IPv6 gateway for an IPv4 destination.
		{Routes: []*agentv1.Route{{To: "10.0.0.0/8", Via: "fd00::1"}}},
		// Shell syntax in the destination.
		{Routes: []*agentv1.Route{{To: "10.0.0.0/8; reboot", Via: "10.0.0.1"}}},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			if _, err := New(state(n), &h)[0].Check(t.Context()); err == nil {
				t.Error("no error")
			}
		})
	}
}

// Safeguard: A route of the manifest never displaces one that the machine had before.
func TestOnlyAReplacedRouteIsTakenBack(t *testing.T) {
	need.Program(t, "ip")
	if !hosttest.InNamespace(t) {
		return
	}
	sh(t, "ip link add eth0 type veth peer name far; ip address add 10.0.0.1/24 dev eth0; ip link set eth0 up; ip link set far up")
	h, _, _ := hosttest.New(t)
	n := &agentv1.Networking{Routes: []*agentv1.Route{{To: "10.9.0.0/16", Via: "10.0.0.9"}}}
	// The machine already has a route to that destination, so Apply fails, on a retry too.
	sh(t, "ip route add 10.9.0.0/16 via 10.0.0.5")
	for range 2 {
		if err := New(state(n), &h)[0].Apply(t.Context()); err == nil {
			t.Fatal("the machine's own route was displaced")
		}
	}
	// Once the agent has added its own route, it restores that route whenever something replaces it.
	sh(t, "ip route del 10.9.0.0/16")
	mustConverge(t, &h, n)
	for _, other := range []string{"10.9.0.0/16 via 10.0.0.5", "blackhole 10.9.0.0/16"} {
		sh(t, "ip route replace "+other)
		mustConverge(t, &h, n, "+route 10.9.0.0/16 via 10.0.0.9")
	}
}

// The route is for interface 2, so a gateway in the subnet of interface 3 is reported as unreachable.
func TestRefusedRouteNamesAGatewayOutsideTheSubnets(t *testing.T) {
	addresses := []rtnl.Address{{Link: 2, Prefix: netip.MustParsePrefix("10.0.0.4/24")}, {Link: 3, Prefix: netip.MustParsePrefix("10.8.0.4/24")}}
	for via, outside := range map[string]bool{"10.8.0.1": true, "10.0.0.1": false} {
		err := route{Via: netip.MustParseAddr(via)}.explainError(errors.New("refused"), 2, addresses)
		if strings.Contains(err.Error(), via+" is outside the machine's subnets (10.0.0.0/24)") != outside {
			t.Errorf("via %s: %v, want the gateway reported as outside the subnets: %t", via, err, outside)
		}
	}
}
