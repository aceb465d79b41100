//go:build machine && long

package machines

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// A securityModule is what a test knows of SELinux or AppArmor.
type securityModule struct {
	// name is the kernel's, and that of the script in e2e/harness/testdata/lookalikes.
	name, mode string
	// enforced shows that the module is at work.
	enforced []habit
	// bare matches the denials that Debian has without Provisionr.
	bare []string
}

func TestSELinux(t *testing.T) {
	selinux := securityModule{
		name: "selinux", mode: "enforcing",
		enforced: []habit{
			{"getenforce", "Enforcing"},
			{"ps -o label= -C named", "system_u:system_r:named_t:s0"},
			{"stat -c %C /var/cache/bind | cut -d: -f3", "named_cache_t"},
		},
		// cloud-init, systemd-tmpfiles and udev meet these during the boot, before the agent starts, and on no file of the agent's.
		bare: []string{
			`comm="(cloud-init-gene|ds-identify|mkdir)" .*:systemd_generator_t:.*:var_run_t:`,
			`comm="ds-identify" name="instance" .*:systemd_generator_t:`,
			`mounton .* path="/run/cloud-init/tmp/`,
			`relabel(from|to) .* name="(mtab|resolv\.conf|root|\.ssh)" .*:systemd_tmpfiles_t:`,
			`(name="fs"|nr_open") .*:udev_t:.*:sysctl_fs_t:`,
			`setrlimit .*:udev_t:.*:udev_t:`,
		},
	}
	testConfinedMachine(t, harness.StartCluster(t), selinux, func() {})
}

// TestAppArmorAndKernelWireGuard tests two things on one guest, because a boot takes minutes.
func TestAppArmorAndKernelWireGuard(t *testing.T) {
	apparmor := securityModule{
		name: "apparmor", mode: "enabled",
		enforced: []habit{
			{"grep -v '(enforce)' /sys/kernel/security/apparmor/profiles | wc -l", "0"},
			{"cat /proc/$(pidof named)/attr/current", "named (enforce)"},
			{"cat /proc/$(pidof -s chronyd)/attr/current", "/usr/sbin/chronyd (enforce)"},
		},
	}
	d := harness.StartCluster(t)
	testConfinedMachine(t, d, apparmor, func() { kernelMeetsUserspace(d) })
}

// confinedHabits show that the machine does what testdata/confined.yaml says.
var confinedHabits = []habit{
	{"dig +short @$(hostname -f) www.shop.test", "192.0.2.10"},
	{"findmnt -no FSTYPE /var/cache/bind", "ext4"},
	{"grep -c swapfile /proc/swaps", "1"},
	{"id -Gn ada", "ada crew"},
	{"rm -f ~ada/tidied; systemctl start timer-tidy && cat ~ada/made ~ada/tidied", "ada\ntidy"},
	{"systemctl --failed --plain --no-legend; systemctl is-active own", "active"},
}

const (
	// confinedDrift also notes a pending upgrade, for which a new machine would look only after an hour.
	confinedDrift = `rm /var/cache/bind/shop.test ~ada/.ssh/authorized_keys /etc/sudoers.d/*ops*
		systemctl stop named own; swapoff -a; sed -i '/^crew:/s/ada$//' /etc/group /etc/gshadow; nft flush ruleset
		echo 'Packages that will be upgraded: bind9' >/var/lib/provisionr-agent/upgrades`
	// mountedFirst prints 1 if systemd, and not the agent, has mounted the disk before it started any ordinary service.
	mountedFirst = `at() { systemctl show --value -p $1TimestampMonotonic $2; }
		mounted=$(at ActiveEnter var-cache-bind.mount) local=$(at ActiveEnter local-fs.target)
		echo $((0 < mounted && mounted <= local && local < $(at InactiveExit named)))`
)

// testConfinedMachine takes a machine through its life under a security module. It calls proven before and after the reboot.
func testConfinedMachine(t *testing.T, d *harness.Cluster, module securityModule, proven func()) {
	d.CLI("apply", "-f", d.WriteManifest(d.SecondSubnet.Fill(confinedPool(t, module))), "--yes", "--no-wait")
	defer showMachine(d)
	defer expectNoDenials(d, module)
	start := time.Now()
	works := func(when string, further ...habit) {
		checkMachineWorks(d, d.MachinesBySlot("vm")["vm-1"].Status.Address, slices.Concat(further, module.enforced, confinedHabits))
		t.Logf("proven %s, at %v", when, time.Since(start).Round(time.Second))
	}
	d.Eventually("the agent is connected", 20*time.Minute, func() error {
		_, err := d.TryCLI("exec", "vm-1", "--", "true")
		return err
	})
	works("at first")
	proven()

	d.CLI("exec", "vm-1", "--", "sh", "-ec", confinedDrift)
	d.Eventually("the upgrade has run", 10*time.Minute, func() error {
		_, err := d.TryCLI("exec", "vm-1", "--", "test", "!", "-s", "/var/lib/provisionr-agent/upgrades")
		return err
	})
	works("after drift", habit{"grep -c 'Allowed origins' /var/lib/provisionr-agent/upgrade.log", "1"})

	checkCoordinatedReboot(t, d)
	works("after a reboot", habit{mountedFirst, "1"}, habit{"systemctl is-active provisionr-firewall", "active"})
	proven()
}

// confinedPool makes the module's image, and returns the manifest for it.
func confinedPool(t *testing.T, module securityModule) string {
	// The backlog holds what is denied before auditd starts.
	image := harness.BuildImage(t, "security="+module.name+" audit=1 audit_backlog_limit=8192", "audited", module.name)
	fill := strings.NewReplacer("IMAGE", image.URL, "SHA256", image.Sha256, "MODULE", module.name+": "+module.mode)
	return fill.Replace(string(harness.ReadFile(t, "testdata/confined.yaml")))
}

// expectNoDenials reads the audit log of all boots. First it has BIND read a file that neither module allows, and waits for that denial.
func expectNoDenials(d *harness.Cluster, module securityModule) {
	const forbidden = "forbidden-to-named"
	d.CLI("exec", "vm-1", "--", "sh", "-c", "touch $0; systemd-run /usr/sbin/named -f -u bind -c $0", "/var/lib/"+forbidden)
	var denials string
	d.Eventually("the denial is logged", 2*time.Minute, func() (err error) {
		denials, err = d.TryCLI("exec", "vm-1", "--", "sh", "-c", `grep -ahE 'avc: +denied|SELINUX_ERR|apparmor="DENIED"' /var/log/audit/*`)
		if !strings.Contains(denials, forbidden) {
			return fmt.Errorf("the log has %q: %v", denials, err)
		}
		return err
	})
	expected := regexp.MustCompile(strings.Join(append([]string{forbidden}, module.bare...), "|"))
	for denial := range strings.Lines(denials) {
		if !expected.MatchString(denial) {
			d.T.Error(strings.TrimSpace(denial))
		}
	}
	if status := d.CLI("exec", "vm-1", "--", "auditctl", "-s"); !strings.Contains(status, "\nlost 0\n") {
		d.T.Errorf("the kernel has lost records:\n%s", status)
	}
}

// vpnPeer is a container in the guest's Vpn. It runs our program only if the host's kernel has no WireGuard, or cannot load it.
const vpnPeer = `{apiVersion: provisionr/v1, kind: Pool, metadata: {name: peer},
  spec: {size: 1, os: {distribution: debian, release: "12"}, vpn: {name: mesh}}}`

// kernelMeetsUserspace sends packets of the tunnel's full size from each implementation of WireGuard to the other.
func kernelMeetsUserspace(d *harness.Cluster) {
	d.CLI("apply", "-f", d.WriteManifest(vpnPeer), "--yes", "--timeout", "5m")
	on := func(slot, script string) string {
		return strings.TrimSpace(d.CLI("exec", slot, "--", "sh", "-c", script))
	}
	for _, side := range []struct{ pool, other, want string }{{"vm", "peer-1", "wireguard inactive"}, {"peer", "vm-1", "tun active"}} {
		slot := side.pool + "-1"
		got := on(slot, "echo $(ip -d link show pvn0 | grep -owE 'wireguard|tun' | uniq) $(systemctl is-active provisionr-wireguard@pvn0)")
		if got != side.want {
			d.T.Errorf("the interface and our program on %s are %q, want %q", slot, got, side.want)
		}
		address := on(side.other, `ip -4 -br address show pvn0 | grep -o '10\.98[0-9.]*'`)
		d.Eventually(slot+" reaches "+side.other+", and is proven", 3*time.Minute, func() error {
			_, err := d.TryCLI("exec", slot, "--", "ping", "-I", "pvn0", "-c3", "-w20", "-Mdo", "-s1392", address)
			if err == nil {
				_, err = d.TryCLI("verify", side.pool)
			}
			return err
		})
	}
}
