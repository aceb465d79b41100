//go:build machine

package machines

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// lockoutFormat is a pool in a VPN. Its arguments are the routes of a VPN peer and further lines of the pool's spec.
const lockoutFormat = `
apiVersion: provisionr/v1
kind: Vpn
metadata:
  name: mesh
spec:
  cidr: 10.99.0.0/24
---
apiVersion: provisionr/v1
kind: VpnPeer
metadata:
  name: laptop
spec:
  vpn: mesh
  publicKey: mJ1eiIGoUcVf6pUMzmcL/ogeiJoFCeR3MmsyuIuqUBk=
  routes: [%s]
---
apiVersion: provisionr/v1
kind: Pool
metadata:
  name: locked
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  vpn: {name: mesh}
%s
`

// TestLockout applies changes to the firewall, sshd, the network and the VPN that make a machine unreachable. Each time, the agent must
// roll the change back by itself, report that in an event, and accept the next valid manifest.
//
// Safeguard: A change that cuts a machine off is undone.
//
//test:run waits
func TestLockout(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	gateway := d.Subnet.Gateway()
	apply := func(routes, extraSpec string) {
		t.Helper()
		d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(lockoutFormat, routes, extraSpec)), "--yes", "--no-wait")
	}
	applyValidManifest := func() {
		t.Helper()
		apply("", "")
		d.WaitReady("locked", 1)
	}
	applyValidManifest()
	before := d.MachinesBySlot("locked")["locked-1"].Metadata.Name
	for _, c := range []struct{ name, resource, routes, extraSpec string }{
		{"inbound is dropped", "firewall/", "", `
  firewall:
    rules:
      - {name: oops, drop: true, ports: ["1-7445"], from: [any]}`},
		{"sshd listens elsewhere", "sshd/", "", `
  ssh: {settings: {AddressFamily: inet6}}`},
		{"the machine takes the server's address", "network/", "", `
  networking: {addresses: ["` + gateway + `/32"]}`},
		{"the VPN takes the way to the server", "vpn/", gateway + "/32", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			apply(c.routes, c.extraSpec)
			d.Eventually("the machine undoes it and says so", 4*time.Minute, func() error {
				for _, e := range d.MachineEvents("locked-1") {
					if strings.Contains(e, c.resource) && strings.Contains(e, "rolled back") {
						return nil
					}
				}
				return fmt.Errorf("its events: %s", strings.Join(d.MachineEvents("locked-1"), "\n"))
			})
			expectReachable(t, d, "locked-1")
			applyValidManifest()
		})
	}
	t.Run("a bad agent", func(t *testing.T) { checkBadAgentBuild(t, d) })
	if now := d.MachinesBySlot("locked")["locked-1"].Metadata.Name; now != before {
		t.Errorf("the machine was replaced: %s instead of %s", now, before)
	}
}

// expectReachable checks that sshd answers from outside, and that the agent runs commands.
func expectReachable(t *testing.T, d *harness.Cluster, slot string) {
	t.Helper()
	address := d.MachinesBySlot("locked")[slot].Status.Address
	d.Eventually("sshd answers", time.Minute, func() error {
		c, err := net.DialTimeout("tcp", net.JoinHostPort(address, "22"), 2*time.Second)
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
			return err
		}
		greeting := make([]byte, 4)
		if _, err := io.ReadFull(c, greeting); err != nil || string(greeting) != "SSH-" {
			return fmt.Errorf("it says %q: %v", greeting, err)
		}
		return nil
	})
	d.Eventually("the agent takes commands", time.Minute, func() error {
		_, err := d.TryCLI("exec", slot, "--", "true")
		return err
	})
}

// checkBadAgentBuild upgrades to an agent that starts but never connects, and checks that the machine falls back to the previous agent.
func checkBadAgentBuild(t *testing.T, d *harness.Cluster) {
	programs := d.T.TempDir()
	harness.RunOnHost(t, "sh", "-c", `cp "$0"-* "$1"`, harness.Binary("provisionr"), programs)
	agents, err := filepath.Glob(filepath.Join(programs, "provisionr-agent-*"))
	if err != nil || len(agents) == 0 {
		t.Fatal("no agents", err)
	}
	for _, path := range agents {
		bad := fmt.Sprintf("#!/bin/sh\n[ \"$1\" = --version ] && echo '%s' && exit 0\nexec sleep 100000\n", harness.RunOnHost(t, path, "--version"))
		if err := os.WriteFile(path, []byte(bad), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	running := d.AgentChecksum("locked-1")
	d.Kill()
	d.Args = append(d.Args, "--agent-dir", programs)
	d.Start()
	d.WaitReady("locked", 1)
	if out, err := d.TryCLI("agents", "upgrade", "locked-1", "--timeout", "4m"); err == nil {
		t.Errorf("the upgrade to a bad agent succeeded: %s", out)
	}
	expectReachable(t, d, "locked-1")
	if now := d.AgentChecksum("locked-1"); now != running {
		t.Errorf("the agent's checksum is %s, want the previous agent's %s", now, running)
	}
}
