//go:build machine && long

package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// lookalikePool may only use port 443 to reach the outside.
const lookalikePool = `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: cloud}
spec:
  aws: {region: eu-central-1, ec2: {url: "API"}, ssm: {url: "API"}, sts: {url: "API"}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: cloud}
spec:
  provider: cloud
  # The test's network has neither Amazon's time service nor a route to Debian's mirrors, so its router stands in for both.
  ntpServers: [` + vpcRouter + `]
  httpProxy: http://` + vpcRouter + `:3142
---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: vm}
spec:
  size: 1
  provider: cloud
  network: cloud
  os: {distribution: debian, release: "12"}
  placement: {zones: [eu-central-1a]}
  users: [{name: ops, admin: true}]
  networking:
    mtu: 1400
    addresses: [192.0.2.7/32]
    routes: [{to: 198.51.100.0/24, via: ` + vpcRouter + `}]
  firewall:
    rules: [{name: web, ports: ["8080"], from: [any]}]
    egress: [{name: https, ports: ["443"], to: [any]}]
  # An emulated machine on a busy host reads the answers of its time server late.
  ntp: {maxOffset: 2s}
  osPolicy: {reboot: coordinated}
  # Emulated, a whole cloud image takes up to 12 minutes to be proven. The test boots a guest only for the first instance, so a
  # replacement would never join.
  safety: {silentAfter: 1200s, bootDeadline: 1200s, repairDisabled: true}
`

// A habit is a command that prints want as long as a look-alike is what it stands for, and the agent has dealt with it.
type habit struct{ command, want string }

// everyLookalike has never waited for its metadata in vain, has had chrony installed, and has what the pool adds to its network.
var everyLookalike = []habit{
	{"grep -cE 'Giving up on md|Timed out, no response' /var/log/cloud-init.log", "0"},
	{"systemctl is-active chrony systemd-timesyncd | xargs", "active inactive"},
	{"ip link show eth0 | grep -o 'mtu [0-9]*'", "mtu 1400"},
	{"ip -o address show to 192.0.2.7 | wc -l", "1"},
	{"ip route show 198.51.100.0/24 | wc -l", "1"},
	{"getent hosts " + vpcName + " | cut -d' ' -f1", vpcRouter},
}

// TestLookalikes boots what users boot, as far as Debian's packages can stand for it: see testdata/lookalikes. The real provider aws
// launches each at a fake EC2, and QEMU then boots it with the user-data that arrived there. Each must be proven before and after a reboot.
func TestLookalikes(t *testing.T) {
	for _, system := range []struct {
		name   string
		habits []habit
	}{
		{"debian", []habit{{"ls /run/systemd/network", "10-netplan-eth0.link\n10-netplan-eth0.network"}}},
		{"ubuntu", []habit{
			{"systemctl is-active ssh.socket", "active"},
			{"ls /var/lib/lock-was-held", "/var/lib/lock-was-held"},
			{"chronyc -n sources | awk '$1 == \"^*\" {print $2}'", vpcRouter},
		}},
		{"rhel", []habit{
			{"systemctl is-active NetworkManager firewalld systemd-networkd | xargs", "active active inactive"},
			{"nft list tables | grep -c firewalld", "1"},
			{"sshd -T | grep trustedusercakeys", "trustedusercakeys /etc/ssh/oslogin_trustedca.pub"},
			{"grep -c ^Include /etc/ssh/sshd_config", "1"},
		}},
	} {
		t.Run(system.name, func(t *testing.T) {
			disk := lookalikeDisk(t, "debian", system.name)
			v := enterVPC(t)
			d := startDev(t, "--no-local", "--network-host", "cloud="+vpcRouter)
			d.pv("apply", "-f", d.manifest(strings.ReplaceAll(lookalikePool, "API", v.api)), "--yes", "--no-wait")
			d.eventually("an instance is launched", 2*time.Minute, func() error {
				if len(v.ec2.Instances()) == 0 {
					return errors.New(d.pv("get", "pools"))
				}
				return nil
			})
			instance, start := v.ec2.Instances()[0], time.Now()
			service := v.boot(disk, instance)
			defer d.showMachine()
			// A boot without metadata would count as a second instance.
			habits := slices.Concat(system.habits, everyLookalike, []habit{{"ls /var/lib/cloud/instances", instance.ID}})
			d.works(instance.Address.String(), habits)
			t.Logf("proven after %v", time.Since(start).Round(time.Second))

			hostKeys := func() string { return d.pv("exec", "vm-1", "--", "sh", "-c", "cat /etc/ssh/ssh_host_*_key.pub") }
			keys, asked, start := hostKeys(), service.reads.Load(), time.Now()
			d.reboots(t)
			d.works(instance.Address.String(), habits)
			t.Logf("rebooted and proven after %v", time.Since(start).Round(time.Second))
			if now := hostKeys(); now != keys {
				t.Errorf("the host keys are now\n%swant\n%s", now, keys)
			}
			if service.reads.Load() == asked {
				t.Error("the second boot did not reach the metadata service")
			}
		})
	}
}

// works waits until the machine vm-1 is proven, and then uses it from outside.
func (d *dev) works(address string, habits []habit) {
	d.t.Helper()
	d.eventually("the machine is ready", 30*time.Minute, func() error {
		_, err := d.try("wait", "pool/vm", "--timeout", "1m")
		return err
	})
	d.eventually("every proof holds", 5*time.Minute, func() error {
		out, err := d.try("verify", "vm")
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	for _, h := range habits {
		d.eventually(h.command, 2*time.Minute, func() error {
			if out, err := d.try("exec", "vm-1", "--", "sh", "-c", h.command); strings.TrimSpace(out) != h.want {
				return fmt.Errorf("it prints %q, want %q: %v", out, h.want, err)
			}
			return nil
		})
	}
	if got := d.pv("ssh", "ops@vm-1", "--", "sudo -n id -un"); got != "root\n" {
		d.t.Errorf("over SSH with a certificate: %q, want root", got)
	}
	// Nothing listens on either port. The kernel says so only of the one that every firewall lets through.
	for port, open := range map[string]bool{"8080": true, "8081": false} {
		_, err := net.DialTimeout("tcp", net.JoinHostPort(address, port), 5*time.Second)
		if errors.Is(err, syscall.ECONNREFUSED) != open || !open && !os.IsTimeout(err) {
			d.t.Errorf("port %s: %v, want open %v", port, err, open)
		}
	}
}

// showMachine logs what the cluster knows of vm-1 if the test has failed.
func (d *dev) showMachine() {
	if !d.t.Failed() {
		return
	}
	for _, command := range []string{"why vm-1", "verify vm", "exec vm-1 -- journalctl -n100 -u provisionr-agent"} {
		out, err := d.try(strings.Fields(command)...)
		d.t.Logf("provisionr %s: %v\n%s", command, err, out)
	}
}
