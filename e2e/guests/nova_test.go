//go:build machine

package guests

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestNova proves the pool of `provisionr init` on a real OpenStack: Nova boots the guests, and Neutron connects and filters them.
func TestNova(t *testing.T) {
	w := newTestEnv(t)
	lab := startNovaLab(w)
	openstack := &runningCloud{cloud: &cloud{Account: lab.account()}, profile: profile{Name: "openstack"}}
	c := startCluster(t, w, openstack)
	defer c.explainFailure()
	manifest := c.initManifest(openstack)
	c.cliWithProgress("apply", "-f", c.saveManifest(manifest), "--yes")
	c.awaitProven()

	t.Run("guest", func(t *testing.T) {
		c := c.forTest(t)
		c.expect(
			check{"cat /sys/class/dmi/id/product_name", "OpenStack Nova"},
			check{"readlink /run/cloud-init/cloud-id", "/run/cloud-init/cloud-id-configdrive"},
			check{"cat /sys/class/net/eth0/mtu", "1450"},
		)
		if console := c.cli("console", "app-1"); !strings.Contains(console, "Cloud-init") {
			t.Errorf("the console does not show the boot:\n%s", console)
		}
	})
	t.Run("groups", func(t *testing.T) { checkSecurityGroups(c.forTest(t), manifest) })
	t.Run("stop", func(t *testing.T) { checkRestartAfterPowerOff(c.forTest(t)) })

	c.cliWithProgress("delete", "pool", "app", "--yes", "--wait")
	lab.signIn() // The first token may have expired.
	c.eventually("nothing of the pool is left", func() error {
		for _, url := range []string{novaURL + "/servers/detail?all_tenants=1", neutronURL + "/ports", neutronURL + "/security-groups"} {
			if list := lab.get(url); strings.Contains(list, "provisionr-cluster") {
				return fmt.Errorf("%s lists %s", url, list)
			}
		}
		return nil
	})
}

// novaArrivals records who tries to connect to a guest, before the guest's own firewall sees the packet. Whatever is missing from the
// set was dropped outside the guest.
const novaArrivals = `table ip arrivals {
	set seen { type ipv4_addr . inet_service; flags dynamic; }
	chain record {
		type filter hook prerouting priority -500
		iifname eth0 tcp flags syn tcp dport { 80, 8080 } add @seen { ip saddr . tcp dport }
	}
}`

// checkSecurityGroups shows that Neutron admits what the pool's rules allow and nothing else, as the rules change.
func checkSecurityGroups(c *cluster, manifest string) {
	c.sh("nft '" + novaArrivals + "'")
	// The initial manifest opens only port 80, and only to the pool's network.
	novaAwaitArrivals(c, "neighbour:80", "peer:80")

	const rule = `ports: ["80"], from: [network]}`
	changed := strings.Replace(manifest, rule, `ports: ["80"], from: [any]}`+"\n"+`      - {name: peers, ports: ["8080"], from: ["pool:app"]}`, 1)
	c.cliWithProgress("apply", "-f", c.saveManifest(changed), "--yes")
	novaAwaitArrivals(c, "neighbour:80", "peer:80", "peer:8080", "stranger:80")

	c.cliWithProgress("apply", "-f", c.saveManifest(manifest), "--yes")
	novaAwaitArrivals(c, "neighbour:80", "peer:80")
}

// novaAwaitArrivals has a peer in the pool, a neighbour in the network and a stranger outside it each try two ports of app-1, until
// exactly the wanted attempts arrive. Neutron applies a change some seconds after it has accepted it.
func novaAwaitArrivals(c *cluster, want ...string) {
	c.t.Helper()
	var machines []machine
	c.decode(&machines, "get", "machines")
	addresses := map[string]string{}
	for _, m := range machines {
		addresses[m.Spec.Slot] = m.Status.Address
	}
	target := addresses["app-1"]
	names := map[string]string{addresses["app-2"]: "peer", novaGateway: "neighbour", internetAddress: "stranger"}
	element := regexp.MustCompile(`([\d.]+) \. (\d+)`)
	c.eventually(fmt.Sprint("only ", want, " arrive"), func() error {
		c.sh("nft flush set ip arrivals seen")
		for _, port := range []string{"8080", "80"} {
			for _, source := range []string{novaGateway, internetAddress} {
				dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}, Timeout: time.Second}
				if conn, err := dialer.Dial("tcp", net.JoinHostPort(target, port)); err == nil {
					conn.Close()
				}
			}
			c.cli("exec", "app-2", "--", "sh", "-c", fmt.Sprintf("timeout 3 bash -c ': </dev/tcp/%s/%s' || true", target, port))
		}
		var got []string
		for _, match := range element.FindAllStringSubmatch(c.sh("nft list set ip arrivals seen"), -1) {
			if name, ok := names[match[1]]; ok {
				got = append(got, name+":"+match[2])
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("%v have arrived", got)
		}
		return nil
	})
}

// checkRestartAfterPowerOff switches a guest off from inside. Nova must notice, and the server must have it start the same machine.
func checkRestartAfterPowerOff(c *cluster) {
	c.cliWithProgress("scale", "app", "1", "--yes", "--wait")
	before := c.machine()
	c.sh("systemd-run --on-active=3 --timer-property=AccuracySec=1 systemctl poweroff")
	after := c.awaitMachine("app-1 has booted again", func(m machine) bool { return m.Status.Agent.BootID != before.Status.Agent.BootID })
	if after.Metadata != before.Metadata {
		c.t.Errorf("machine %s was replaced by %s", before.Metadata.Name, after.Metadata.Name)
	}
	c.awaitProven()
}
