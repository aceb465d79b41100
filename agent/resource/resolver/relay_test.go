package resolver

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

const siteConf = "nameserver 10.0.0.1\n"

// withoutRelay returns a fake host with the given resolv.conf, on which the relay has not been started. The relay is the agent's DNS
// process, which serves the cluster's names on port 53 of a loopback address (the stub).
func withoutRelay(t *testing.T, conf string) (*host.Host, *hosttest.Units) {
	h, _, units := hosttest.New(t)
	for name, content := range map[string]string{confPath: conf, agentProgram: "first", "/proc/net/tcp": "", "/proc/net/udp": ""} {
		hosttest.Write(t, h, name, content)
	}
	for _, name := range []string{RelaySocket, relayService} {
		units.Set(name, host.Unit{Load: "loaded", Active: "inactive"})
	}
	return &h, units
}

func TestResolverStaysIfTheRelayDoesNotStart(t *testing.T) {
	h, units := withoutRelay(t, siteConf)
	units.Fail("start "+RelaySocket, errors.New("address in use"))
	err := withZones(h, "").Apply(t.Context())
	if err == nil || read(t, h, confPath) != siteConf || slices.Contains(units.Log(), "enable "+RelaySocket) {
		t.Errorf("%v: %q after %v, want an error, resolv.conf unchanged and the socket not enabled", err, read(t, h, confPath), units.Log())
	}
}

// Older agents served port 53 themselves. After an upgrade, adopt must start the relay if resolv.conf already points at the stub.
func TestUpgradeStartsTheRelayOnlyWhereTheStubIsUsed(t *testing.T) {
	for conf, want := range map[string]bool{siteConf: false, string(plainConf("")): true} {
		h, units := withoutRelay(t, conf)
		if err := adopt(nil, h); err != nil || slices.Contains(units.Log(), "start "+RelaySocket) != want {
			t.Errorf("with %q: %v, %v, want the relay started: %t", conf, units.Log(), err, want)
		}
	}
}

// Replacing the agent's binary must not affect the relay until UpgradeRelay is called, so that a broken upgrade cannot break DNS.
func TestRelayKeepsItsProgramUntilItIsUpgraded(t *testing.T) {
	h, units := withoutRelay(t, siteConf)
	mustConverge(t, h)
	before := len(units.Log())
	err := errors.Join(h.WriteFile(agentProgram, []byte("second"), host.Attributes{}), withZones(h, "").Apply(t.Context()))
	if got := read(t, h, relayProgram); err != nil || got != "first" {
		t.Errorf("relay before UpgradeRelay = %q, %v, want first", got, err)
	}
	err = errors.Join(UpgradeRelay(t.Context(), h), UpgradeRelay(t.Context(), h))
	if got := read(t, h, relayProgram); err != nil || got != "second" || !slices.Equal(units.Log()[before:], []string{"restart " + relayService}) {
		t.Errorf("after %v: relay = %q, %v, want second and one restart", units.Log(), got, err)
	}
}

func TestAnotherServerKeepsItsPort(t *testing.T) {
	h, units := withoutRelay(t, siteConf)
	units.Set("coredns.service", host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	hosttest.Write(t, *h, "/proc/9/cgroup", "0::/system.slice/coredns.service\n")
	descriptors := filepath.Join(h.Root, "/proc/9/fd")
	if err := errors.Join(os.Mkdir(descriptors, 0o755), os.Symlink("socket:[77]", descriptors+"/3")); err != nil {
		t.Fatal(err)
	}
	// These are contents of /proc/net/udp. The agent may take port 53 only once CoreDNS listens on a specific address.
	const everywhere, restarting, onLoopback = "0: 00000000:0035 0:0 07 0 0 0 0 0 77", "", "0: 0100007F:0035 0:0 07 0 0 0 0 0 77"
	for _, table := range []string{everywhere, restarting} {
		hosttest.Write(t, *h, "/proc/net/udp", table)
		err := withZones(h, "").Apply(t.Context())
		if err == nil || !strings.Contains(err.Error(), "coredns.service") || len(units.Log()) > 0 || read(t, h, confPath) != siteConf {
			t.Fatalf("with sockets %q: %v after %v, want an error about coredns and no change", table, err, units.Log())
		}
	}
	hosttest.Write(t, *h, "/proc/net/udp", onLoopback)
	mustConverge(t, h)
}

// An enabled dnsmasq will need port 53 when it starts, so losses warns the operator before the agent changes the machine.
func TestStoppedDnsmasqIsNamedBeforeEnforcing(t *testing.T) {
	for file, want := range map[string]int{"enabled": 1, "disabled": 0} {
		h, units := withoutRelay(t, siteConf)
		units.Set("dnsmasq.service", host.Unit{Load: "loaded", Active: "inactive", File: file})
		if lost, err := losses(t.Context(), nil, h); err != nil || len(lost) != want {
			t.Errorf("%s: %q, %v, want %d warnings", file, lost, err, want)
		}
	}
}
