package resolver

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// routedMachine returns a machine whose running systemd-resolved already routes example.internal and its reverse zone.
func routedMachine(t *testing.T) (*host.Host, *hosttest.Units) {
	h, units, write := newHost(t, "active")
	write("etc/resolv.conf", "nameserver 127.0.0.53\n")
	write("run/systemd/resolve/resolv.conf", "nameserver 10.0.0.1\nsearch corp.example\n")
	write(dropInPath, string(dropIn(facts{}, []string{"0.0.10.in-addr.arpa", "example.internal"})))
	return h, units
}

// withZones returns the resolver resource of the machine web-1, which uses another machine at the address peer. The cluster has the
// given DNS zones in addition to example.internal and its reverse zone.
func withZones(h *host.Host, peer string, zones ...string) *resolver {
	return New(&desired.State{
		Machine: &agentv1.MachineComponent{
			Fqdn: "web-1.example.internal", Address: "10.0.0.2", Zones: append(zones, "example.internal", "0.0.10.in-addr.arpa"),
		},
		Members: map[string][]*agentv1.Member{"db": {{Fqdn: "db-1.example.internal", Address: peer}}},
	}, h)[0].(*resolver)
}

func converged(t *testing.T, r *resolver) bool {
	t.Helper()
	d, err := r.Check(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return d.Empty()
}

// Zones that the machine does not use are written to systemd-resolved's drop-in for the next boot, but cause no restart.
func TestZonesComeAndGoWithoutARestart(t *testing.T) {
	h, units := routedMachine(t)
	for _, zones := range [][]string{nil, {"1.0.10.in-addr.arpa"}, {"1.0.10.in-addr.arpa", "other.internal"}, {"other.internal"}, nil} {
		r := withZones(h, "10.0.0.3", zones...)
		if err := r.Apply(t.Context()); err != nil || !converged(t, r) {
			t.Fatalf("with %v: not converged: %v", zones, err)
		}
		if got, want := read(t, h, dropInPath), string(dropIn(facts{}, r.zones)); got != want {
			t.Errorf("with %v the next boot finds %q, want %q", zones, got, want)
		}
	}
	if got := units.Log(); len(got) > 0 {
		t.Errorf("units: %v, want nothing", got)
	}
}

// A new zone needs a restart of systemd-resolved if it contains a peer's address or is below the search domain. ApplyRest, which runs
// until the machine has permission to interrupt services (its turn), must not restart it, and Apply must.
func TestZoneInUseIsRoutedInTheMachinesTurn(t *testing.T) {
	for zone, peer := range map[string]string{"1.0.10.in-addr.arpa": "10.0.1.3", "lab.corp.example": "10.0.0.3"} {
		h, units := routedMachine(t)
		r := withZones(h, peer, zone)
		if err := r.applyRest(t.Context()); err != nil || converged(t, r) || len(units.Log()) > 0 {
			t.Errorf("%s, before the turn: %v, units %v; want it to wait", zone, err, units.Log())
		}
		if what, err := changetest.Interrupts(t.Context(), r); err != nil || !strings.Contains(what, zone) {
			t.Errorf("%s: interrupts %q, %v", zone, what, err)
		}
		if err := r.Apply(t.Context()); err != nil || !converged(t, r) || !slices.Equal(units.Log(), []string{"reload-or-restart " + resolvedUnit}) {
			t.Errorf("%s, in the turn: %v, units %v; want one restart", zone, err, units.Log())
		}
	}
}

func TestBootRoutesEveryZone(t *testing.T) {
	h, _ := routedMachine(t)
	if err := withZones(h, "10.0.0.3", "1.0.10.in-addr.arpa").Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	// Simulate a reboot, which clears /run and makes systemd-resolved load all zones.
	if err := os.RemoveAll(filepath.Join(h.Root, filepath.Dir(unroutedPath))); err != nil {
		t.Fatal(err)
	}
	if !converged(t, withZones(h, "10.0.1.3", "1.0.10.in-addr.arpa")) {
		t.Error("a zone that systemd-resolved read at its start wants a restart")
	}
}

func TestNeighboursDoNotDecideWhichZonesAreUsed(t *testing.T) {
	s := &desired.State{Machine: &agentv1.MachineComponent{
		Fqdn: "web-1.example.internal", Domain: "example.internal", Address: "10.0.0.2", Cidr: "10.0.0.0/23",
	}}
	want := []string{"0.0.10.in-addr.arpa", "1.0.10.in-addr.arpa", "web-1.example.internal"}
	for _, members := range [][]*agentv1.Member{nil, {{Fqdn: "web-2.example.internal", Address: "10.0.1.3"}}} {
		s.Members = map[string][]*agentv1.Member{"web": members}
		if got := usedNames(s); !slices.Equal(got, want) {
			t.Errorf("with %v: uses %v, want %v", members, got, want)
		}
	}
}

// Hetzner configures global DNS servers, and an older agent appended its own DNS server (the stub, 127.0.0.62) to that list. The stub
// must become the only global server, and keep forwarding to the server that it replaces.
func TestGlobalServersStayUpstreamsBehindTheStub(t *testing.T) {
	h, units, write := newHost(t, "active")
	write("etc/resolv.conf", "nameserver 127.0.0.53\n")
	write("usr/lib/systemd/resolved.conf.d/hetzner.conf", "[Resolve]\nDNS=192.0.2.9\n")
	write("etc/systemd/resolved.conf.d/hetzner.conf", "[Resolve]\nDNS=192.0.2.1\n")
	write(dropInPath, string(dropIn(facts{}, []string{"0.0.10.in-addr.arpa", "example.internal"})))
	write(uplinkPath, "nameserver 192.0.2.1\nnameserver 127.0.0.62\nnameserver 10.0.0.1\n")
	mustConverge(t, h)
	if got := read(t, h, dropInPath); !strings.Contains(got, "\nDNS=\nDNS=127.0.0.62\n") {
		t.Errorf("the stub is not the only global server: %q", got)
	}
	write(uplinkPath, "nameserver 127.0.0.62\nnameserver 10.0.0.1\n") // as resolved does after the restart
	if err := withZones(h, "10.0.0.3", "other.internal").Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := read(t, h, UpstreamsPath); got != "192.0.2.1\n10.0.0.1\n" || len(units.Log()) != 1 {
		t.Errorf("upstreams %q after %v; want both, and one restart", got, units.Log())
	}
}

// Each case maps resolved.conf settings to the servers that the stub replaces. None is replaced if any needs another port, a particular
// interface or TLS, because the stub could not forward to it.
func TestOnlyServersThatTheStubCanAskAreDisplaced(t *testing.T) {
	for settings, want := range map[string]string{
		"#DNS=192.0.2.1\nFallbackDNS=192.0.2.2":   "[]",
		"DNS=192.0.2.1\n DNS = fd00::1#ns.test":   "[192.0.2.1 fd00::1]",
		"DNS=192.0.2.1\nDNS=\nDNS=192.0.2.2":      "[192.0.2.2]",
		"DNS=127.0.0.62 127.0.0.53":               "[]",
		"DNS=192.0.2.1 127.0.0.1:8600":            "[]",
		"DNS=192.0.2.1%eth1":                      "[]",
		"DNS=192.0.2.1\nDNSOverTLS=yes":           "[]",
		"DNS=192.0.2.1\nDNSOverTLS=opportunistic": "[]",
		"DNS=192.0.2.1\nDNSOverTLS=no":            "[192.0.2.1]",
	} {
		if got := fmt.Sprint(serversToReplace(settings)); got != want {
			t.Errorf("%q displaces %s, want %s", settings, got, want)
		}
	}
}
