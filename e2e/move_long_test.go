//go:build machine && long

package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestEnsembleMoves moves the example's ensemble to another provider and back while clients write to it. On the way there, the leader of
// the control plane is killed.
func TestEnsembleMoves(t *testing.T) {
	t.Parallel()
	d := startDev(t, "--servers", "3")
	control := &servers{dev: d}
	for n := 1; n <= 3; n++ {
		control.conns = append(control.conns, d.dial(d.api(n), d.admin()))
	}
	control.allVote()
	d.drainQuickly()
	d.secondPlace()
	d.pv("apply", "-f", d.manifest(zookeeper(t)), "--yes", "--timeout", "15m")
	e := d.watch(t, "zk", 3, "1053", "2053")
	e.whole(3)
	byHand := e.byHand(t)
	for _, provider := range []string{"far", "local"} {
		ok := t.Run("to "+provider, func(t *testing.T) {
			l := e.unharmed(t, byHand, 3, 3, func() {
				d.pv("apply", "-f", d.manifest(at(provider, zookeeper(t))), "--yes", "--no-wait")
				if provider == "far" {
					d.eventually("a slot is handed over", 10*time.Minute, func() error {
						if !strings.Contains(d.pv("events"), "SlotHandedOver") {
							return errors.New(d.pv("rollout", "status", "zk"))
						}
						return nil
					})
					control.killServer(control.leader())
					control.allVote()
				}
				e.everywhere(3, "true")
			})
			d.arrived("zk", 3, provider)
			result("zookeeper-move-pause-to-"+provider, l.stall.Seconds(), "s", byHand.longestStall().Seconds())
		})
		if !ok {
			t.Fatal(d.pv("events"))
		}
	}
}

// TestMoveThroughVpn lets nothing but WireGuard pass between two networks. The move halts and keeps the old machines, and goes on by
// itself once the Vpn joins the networks.
// Safeguard: A move halts and keeps the old machines while the path between the networks is broken.
func TestMoveThroughVpn(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.drainQuickly()
	d.secondPlace()
	table := fmt.Sprint("e2e-apart-", d.port)
	output(t, "nft", fmt.Sprintf(`table ip %s { chain forward { type filter hook forward priority 0; udp dport 51820 accept
		ip saddr %[2]s ip daddr %[3]s drop; ip saddr %[3]s ip daddr %[2]s drop; }; }`, table, d.subnet.CIDR(), d.second.CIDR()))
	t.Cleanup(func() { output(t, "nft", "delete", "table", "ip", table) })
	const vpn = "apiVersion: provisionr/v1\nkind: Vpn\nmetadata: {name: wg}\nspec: {cidr: 10.215.0.0/24%s}\n"
	pool := plainPool + "  vpn: {name: wg}\n"
	client := strings.NewReplacer("plain", "client", "size: 2", "size: 1").Replace(pool) +
		"  files: [{path: /etc/peers, template: '{{ range members \"plain\" }}{{ .FQDN }} {{ end }}'}]\n"
	d.pv("apply", "-f", d.manifest(fmt.Sprintf(vpn, "")+"---\n"+pool+"---\n"+client), "--yes", "--timeout", "5m")
	old := d.bySlot("plain")["plain-1"]

	code, out := d.code("apply", "-f", d.manifest(at("far", pool)), "--yes", "--timeout", "5m")
	if t.Log(out); code != 1 || !strings.Contains(out, "cannot reach the old plain-1 ("+old.Status.Address+")") {
		t.Fatalf("apply ends with %d, want 1 and who cannot reach whom", code)
	}
	if name := d.pv("exec", "client-1", "--", "getent", "hosts", old.Spec.Fqdn); !strings.HasPrefix(name, old.Status.Address+" ") {
		t.Errorf("plain-1 is %s, want it to stay %s", name, old.Status.Address)
	}

	d.pv("apply", "-f", d.manifest(fmt.Sprintf(vpn, ", networks: [local, far]")), "--yes")
	d.eventually("the move is done", 5*time.Minute, func() error {
		_, err := d.try("rollout", "status", "plain", "--wait", "--timeout", "1m")
		return err
	})
	d.arrived("plain", 2, "far")
	// sshd sees the client's own address, which has the client's name.
	d.pv("exec", "client-1", "--", "systemd-run", "bash", "-c", "exec 3<>/dev/tcp/"+old.Spec.Fqdn+"/22; sleep 100")
	d.eventually("the client is connected", 20*time.Second, func() error {
		_, err := d.try("exec", "plain-1", "--", "sh", "-c", "ss -Htn 'sport = 22' | grep -F "+d.bySlot("client")["client-1"].Status.Address+":")
		return err
	})
}
