//go:build machine

package machines

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// checkKernelSettings checks that vm-1 has the kernel settings of harness.QemuPoolManifest, and that the agent restores them after
// drift.
func checkKernelSettings(t *testing.T, d *harness.Cluster) {
	if modes := d.CLI("exec", "vm-1", "--", "cat", "/sys/kernel/mm/transparent_hugepage/enabled"); !strings.Contains(modes, "[madvise]") {
		t.Errorf("transparent huge pages = %s, want madvise", modes)
	}
	for _, c := range []struct{ name, command, want, drift string }{
		{name: "sysctl", command: "cat /proc/sys/vm/swappiness", want: "11", drift: "echo 60 > /proc/sys/vm/swappiness"},
		{name: "module", command: "grep -c ^dummy /proc/modules", want: "1", drift: "modprobe -r dummy"},
		{name: "timezone", command: "date +%Z | grep -c CES*T", want: "1", drift: "ln -sf /usr/share/zoneinfo/UTC /etc/localtime"},
		{name: "swap", command: "grep -c swapfile /proc/swaps", want: "1", drift: "swapoff -a"},
		{name: "filesystem", command: "findmnt -no FSTYPE /data", want: "ext4", drift: "umount /data"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := strings.TrimSpace(d.CLI("exec", "vm-1", "--", "sh", "-c", c.command)); got != c.want {
				t.Fatalf("%s says %q, want %q", c.command, got, c.want)
			}
			if testing.Short() && c.name != "sysctl" {
				return
			}
			d.CLI("exec", "vm-1", "--", "sh", "-c", c.drift)
			d.Eventually("it is repaired", 3*time.Minute, func() error {
				out, err := d.TryCLI("exec", "vm-1", "--", "sh", "-c", c.command)
				if got := strings.TrimSpace(out); got != c.want {
					return fmt.Errorf("%q: %w", got, err)
				}
				return nil
			})
		})
	}
}

// checkCoordinatedReboot creates /run/reboot-required, as a kernel upgrade would, and checks that the servers have the machine
// rebooted.
func checkCoordinatedReboot(t *testing.T, d *harness.Cluster) {
	d.Eventually("the agent is connected again", 2*time.Minute, func() error {
		_, err := d.TryCLI("exec", "vm-1", "--", "true")
		return err
	})
	bootID := func() string {
		out, _ := d.TryCLI("exec", "vm-1", "--", "cat", "/proc/sys/kernel/random/boot_id")
		return strings.TrimSpace(out)
	}
	before := bootID()
	d.CLI("exec", "vm-1", "--", "sh", "-c", "echo linux-image > /run/reboot-required.pkgs; touch /run/reboot-required")
	d.Eventually("it has booted again", 20*time.Minute, func() error {
		if now := bootID(); now == "" || now == before {
			return fmt.Errorf("boot id %q, was %q", now, before)
		}
		return nil
	})
	d.WaitReady("vm", 1)
}

// checkDiskGrowsInPlace enlarges the kept disk under the running machine. The space must be usable when apply returns.
func checkDiskGrowsInPlace(t *testing.T, d *harness.Cluster, manifest string) {
	larger := d.WriteManifest(strings.Replace(manifest, "sizeGib: 1, keep", "sizeGib: 3, keep", 1))
	if plan, err := d.TryCLI("plan", "-f", larger); !strings.Contains(plan, "Disk 1 grows in place to 3 GiB") {
		t.Errorf("the plan does not say that the disk grows: %v\n%s", err, plan)
	}
	bootID := d.CLI("exec", "vm-1", "--", "cat", "/proc/sys/kernel/random/boot_id")
	d.CLI("apply", "-f", larger, "--yes", "--timeout", "5m")
	got := d.CLI("exec", "vm-1", "--", "sh", "-c", "cat /proc/sys/kernel/random/boot_id; df -BG --output=size /data")
	if !strings.HasPrefix(got, bootID) || !strings.Contains(got, " 3G") {
		t.Errorf("the machine says %q, want the unchanged boot ID %q and 3G", got, bootID)
	}
}
