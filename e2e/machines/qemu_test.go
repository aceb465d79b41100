//go:build machine

package machines

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/server/provider/host/process"
)

// TestQemu boots a virtual machine through the real binaries. Without KVM it is emulated, and takes minutes.
//
//test:run waits
func TestQemu(t *testing.T) {
	t.Parallel()
	testVirtualMachine(t, harness.StartCluster(t))
}

// testVirtualMachine boots a virtual machine and checks that it is proven. Except in short runs, it also grows a disk, restarts the
// server and reboots the machine. Finally it deletes the pool, and checks that only a cleanly unmounted kept disk is left.
func testVirtualMachine(t *testing.T, d *harness.Cluster) {
	vms := d.SecondSubnet.Fill(harness.QemuPoolManifest)
	start := time.Now()
	d.CLI("apply", "-f", d.WriteManifest(vms), "--yes", "--no-wait")
	raiseQemuPriority(d)
	d.CLI("apply", "-f", d.WriteManifest(vms), "--yes", "--timeout", "20m")
	d.WaitReady("vm", 1)
	t.Logf("ready after %v", time.Since(start).Round(time.Second))
	// Retry, because a proof can time out when the machine is emulated on a busy host.
	d.Eventually("every proof passes", 5*time.Minute, func() error {
		_, err := d.TryCLI("verify", "vm")
		return err
	})
	d.ExpectDNSRecords(t, "vm")
	m := d.MachinesBySlot("vm")["vm-1"]
	output := d.CLI("exec", "vm-1", "--", "sh", "-c", "cat /etc/kept; systemd-detect-virt --vm")
	if !strings.HasPrefix(output, m.Spec.Fqdn+"\n") || strings.Contains(output, "none") {
		t.Errorf("the machine prints %q, want its DNS name and a hypervisor", output)
	}
	// The harness's QEMU wrapper adds this DMI string, which shows that the server ran the QEMU on its PATH.
	d.CLI("exec", "vm-1", "--", "grep", "-q", "sysctl.extra", "/sys/firmware/dmi/tables/DMI")
	// An emulated kernel must be told to keep its fast clock.
	d.CLI("exec", "vm-1", "--", "sh", "-c", `[ "$(systemd-detect-virt --vm)" = kvm ] || grep tsc=reliable /proc/cmdline`)

	// plan exits with 2 because there are changes, so only its output is checked.
	twoMachines := d.WriteManifest(strings.Replace(vms, "size: 1", "size: 2", 1))
	if plan, err := d.TryCLI("plan", "--full", "-f", twoMachines); !strings.Contains(plan, "this host") {
		t.Errorf("the plan does not describe the second machine: %v\n%s", err, plan)
	}

	checkKernelSettings(t, d)
	if !testing.Short() { // An emulated boot takes minutes.
		checkDiskGrowsInPlace(t, d, vms)
		d.Kill()
		d.Start()
		d.WaitReady("vm", 1)
		if now := d.MachinesBySlot("vm")["vm-1"]; now.Metadata.Name != m.Metadata.Name {
			t.Errorf("the restarted server replaced the machine: %s instead of %s", now.Metadata.Name, m.Metadata.Name)
		}
		checkCoordinatedReboot(t, d)
	}

	d.CLI("delete", "pool", "vm", "--yes", "--wait")
	if left, err := filepath.Glob(filepath.Join(d.DataDir(), "s1", "qemu", "vms", "machines", "*")); err != nil || len(left) != 0 {
		t.Errorf("machines are left: %v %v", left, err)
	}
	if out, err := exec.Command("ps", "-eo", "args").CombinedOutput(); err != nil || strings.Contains(string(out), m.Metadata.Name) {
		t.Errorf("processes are left: %v\n%s", err, out)
	}
	const superblock = `qemu-img convert -O raw "$0"/*.qcow2 "$1" && dumpe2fs -h "$1"`
	kept := filepath.Join(d.DataDir(), "s1", "qemu", "vms", "disks", "vm-1")
	if out := harness.RunOnHost(t, "sh", "-c", superblock, kept, filepath.Join(t.TempDir(), "raw")); strings.Contains(out, "needs_recovery") {
		t.Errorf("the kept disk was not unmounted:\n%s", out)
	}
}

// raiseQemuPriority waits for the first virtual machine and gives its QEMU more CPU time. Linux divides CPU time among sessions
// (sched(7), "The autogroup feature"), and each service in the other tests' containers is a session. Without this, a whole guest would
// get no more time than one such service.
func raiseQemuPriority(d *harness.Cluster) {
	d.T.Helper()
	var vm struct{ Process process.Process }
	d.Eventually("QEMU runs", 15*time.Minute, func() error { // Its image may have to be built first.
		records, _ := filepath.Glob(filepath.Join(d.DataDir(), "s1", "qemu", "vms", "machines", "*", "vm.json"))
		if len(records) == 0 {
			return os.ErrNotExist
		}
		data, err := os.ReadFile(records[0])
		if err != nil {
			return err
		}
		return json.Unmarshal(data, &vm)
	})
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", vm.Process.PID), []byte("-10"), 0); err != nil {
		d.T.Logf("cannot raise QEMU's priority: %v", err)
	}
}
