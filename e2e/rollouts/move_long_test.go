//go:build machine

package rollouts

//test:run long

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestEnsembleMoves moves the example's ZooKeeper ensemble to another provider and back while clients write to it. Provisionr's leader
// is killed during the first move.
func TestEnsembleMoves(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t, "--servers", "3")
	control := d.ConnectToServers()
	control.WaitForVoters()
	d.DrainQuickly()
	d.AddFarProvider()
	d.CLI("apply", "-f", d.WriteManifest(harness.ExampleManifest(t, "zookeeper")), "--yes", "--timeout", "15m")
	// 1053 and 2053 are the DNS ports of the second and third Provisionr servers, which the clients use if the first is down.
	e := watchEnsemble(t, d, "zk", 3, "1053", "2053")
	e.awaitAllServing(3)
	baseline := e.measureManualRestart(t)
	for _, provider := range []string{"far", "local"} {
		ok := t.Run("to "+provider, func(t *testing.T) {
			impact := e.expectLimitedImpact(t, baseline, 3, 3, func() {
				d.CLI("apply", "-f", d.WriteManifest(harness.WithProvider(provider, harness.ExampleManifest(t, "zookeeper"))), "--yes", "--no-wait")
				if provider == "far" {
					d.Eventually("a slot is handed over", 10*time.Minute, func() error {
						if !strings.Contains(d.CLI("events"), "SlotHandedOver") {
							return errors.New(d.CLI("rollout", "status", "zk"))
						}
						return nil
					})
					control.KillServer(control.Leader())
					control.WaitForVoters()
				}
				e.awaitRolledOut(3, "true")
			})
			expectMovedTo(d, "zk", 3, provider)
			harness.PrintResult("zookeeper-move-pause-to-"+provider, impact.stall.Seconds(), "s", baseline.stallLimit().Seconds())
		})
		if !ok {
			t.Fatal(d.CLI("events"))
		}
	}
}

// TestMoveThroughVpn blocks all traffic except WireGuard between two networks. A move between them must halt and keep the old machines,
// and must resume automatically once the Vpn connects the networks.
//
// Safeguard: A move halts and keeps the old machines while the path between the networks is broken.
func TestMoveThroughVpn(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DrainQuickly()
	d.AddFarProvider()
	table := fmt.Sprint("e2e-apart-", d.Port)
	harness.RunOnHost(t, "nft", fmt.Sprintf(`table ip %s { chain forward { type filter hook forward priority 0; udp dport 51820 accept
		ip saddr %[2]s ip daddr %[3]s drop; ip saddr %[3]s ip daddr %[2]s drop; }; }`, table, d.Subnet.CIDR(), d.SecondSubnet.CIDR()))
	t.Cleanup(func() { harness.RunOnHost(t, "nft", "delete", "table", "ip", table) })
	const vpn = "apiVersion: provisionr/v1\nkind: Vpn\nmetadata: {name: wg}\nspec: {cidr: 10.215.0.0/24%s}\n"
	pool := plainPool + "  vpn: {name: wg}\n"
	client := strings.NewReplacer("plain", "client", "size: 2", "size: 1").Replace(pool) +
		"  files: [{path: /etc/peers, template: '{{ range members \"plain\" }}{{ .FQDN }} {{ end }}'}]\n"
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(vpn, "")+"---\n"+pool+"---\n"+client), "--yes", "--timeout", "5m")
	old := d.MachinesBySlot("plain")["plain-1"]

	code, out := d.CLIExitCode("apply", "-f", d.WriteManifest(harness.WithProvider("far", pool)), "--yes", "--timeout", "5m")
	if t.Log(out); code != 1 || !strings.Contains(out, "cannot reach the old plain-1 ("+old.Status.Address+")") {
		t.Fatalf("apply exits with %d, want 1 and the unreachable machine's name", code)
	}
	if name := d.CLI("exec", "client-1", "--", "getent", "hosts", old.Spec.Fqdn); !strings.HasPrefix(name, old.Status.Address+" ") {
		t.Errorf("plain-1 is %s, want it to stay %s", name, old.Status.Address)
	}

	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(vpn, ", networks: [local, far]")), "--yes")
	d.Eventually("the move is done", 5*time.Minute, func() error {
		_, err := d.TryCLI("rollout", "status", "plain", "--wait", "--timeout", "1m")
		return err
	})
	expectMovedTo(d, "plain", 2, "far")
	// Through the tunnel, sshd must see the client's ordinary address, because that address resolves to the client's name.
	d.CLI("exec", "client-1", "--", "systemd-run", "bash", "-c", "exec 3<>/dev/tcp/"+old.Spec.Fqdn+"/22; sleep 100")
	d.Eventually("the client is connected", 20*time.Second, func() error {
		_, err := d.TryCLI("exec", "plain-1", "--", "sh", "-c",
			"ss -Htn 'sport = 22' | grep -F "+d.MachinesBySlot("client")["client-1"].Status.Address+":")
		return err
	})
}
