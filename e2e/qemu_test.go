//go:build machine

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/provider/host/process"
)

// vms is a pool of one virtual machine, on a network and a provider of its own.
const vms = `
apiVersion: provisionr/v1
kind: Provider
metadata:
  name: vms
spec:
  qemu: {owner: s1}
---
apiVersion: provisionr/v1
kind: Network
metadata:
  name: vms
spec:
  provider: vms
  cidr: SUBNET.0/24
  managed: true
---
apiVersion: provisionr/v1
kind: Pool
metadata:
  name: vm
spec:
  size: 1
  provider: vms
  network: vms
  os: {distribution: debian, release: "12"}
  hardware: {cpus: 1, memoryMib: 512, diskGib: 8, disks: [{sizeGib: 1, keep: true}]}
  files:
    - path: /etc/kept
      template: "{{ .Machine.FQDN }}\n"
  users:
    - name: ops
      admin: true
      sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ0pZYmTbCSgtq6VGvFgYX5Ovv1dH4NfmtmxvHCaW6nX ops@example"]
` + hostGlobal

// TestQemu boots a virtual machine through the real binaries. Without KVM it is emulated, and takes minutes.
func TestQemu(t *testing.T) {
	t.Parallel()
	startDev(t).virtual(t)
}

// virtual is the life of a virtual machine: cloud-init, agent, proven; then the server is killed and takes it up again; then the pool is
// deleted.
func (d *dev) virtual(t *testing.T) {
	vms := d.second.Fill(vms)
	start := time.Now()
	d.pv("apply", "-f", d.manifest(vms), "--yes", "--no-wait")
	d.favourEmulator()
	d.pv("apply", "-f", d.manifest(vms), "--yes", "--timeout", "20m")
	d.waitReady("vm", 1)
	t.Logf("ready after %v", time.Since(start).Round(time.Second))
	// An emulated machine on a busy host may be late with an answer, and says so until it is asked again.
	d.eventually("every proof holds", 5*time.Minute, func() error {
		_, err := d.try("verify", "vm")
		return err
	})
	d.resolves(t, "vm")
	m := d.bySlot("vm")["vm-1"]
	said := d.pv("exec", "vm-1", "--", "sh", "-c", "cat /etc/kept; systemd-detect-virt --vm")
	if !strings.HasPrefix(said, m.Spec.Fqdn+"\n") || strings.Contains(said, "none") {
		t.Errorf("the machine says %q", said)
	}
	d.pv("exec", "vm-1", "--", "grep", "-q", "sysctl.extra", "/sys/firmware/dmi/tables/DMI") // Its QEMU is the one on the server's PATH.

	// It exits with 2, for there is something to change.
	if plan, err := d.try("plan", "--full", "-f", d.manifest(strings.Replace(vms, "size: 1", "size: 2", 1))); !strings.Contains(plan, "this host") {
		t.Errorf("the plan does not tell what the second machine would be: %v\n%s", err, plan)
	}

	d.hostGlobals(t)
	if !testing.Short() { // An emulated boot takes minutes.
		d.growsInPlace(t, vms)
		d.kill()
		d.start()
		d.waitReady("vm", 1)
		if now := d.bySlot("vm")["vm-1"]; now.Metadata.Name != m.Metadata.Name {
			t.Errorf("a new server made another machine: %s instead of %s", now.Metadata.Name, m.Metadata.Name)
		}
		d.reboots(t)
	}

	d.pv("delete", "pool", "vm", "--yes", "--wait")
	if left, err := filepath.Glob(filepath.Join(d.data(), "s1", "qemu", "vms", "machines", "*")); err != nil || len(left) != 0 {
		t.Errorf("machines are left: %v %v", left, err)
	}
	if out, err := exec.Command("ps", "-eo", "args").CombinedOutput(); err != nil || strings.Contains(string(out), m.Metadata.Name) {
		t.Errorf("processes are left: %v\n%s", err, out)
	}
	const superblock = `qemu-img convert -O raw "$0"/*.qcow2 "$1" && dumpe2fs -h "$1"`
	kept := filepath.Join(d.data(), "s1", "qemu", "vms", "disks", "vm-1")
	if out := output(t, "sh", "-c", superblock, kept, filepath.Join(t.TempDir(), "raw")); strings.Contains(out, "needs_recovery") {
		t.Errorf("the kept disk was not unmounted:\n%s", out)
	}
}

// favourEmulator waits for the first virtual machine and raises its share of the processors. Linux shares them among sessions (sched(7),
// "The autogroup feature"), and each service in the other tests' containers is one, so a whole guest would get no more than one of those.
func (d *dev) favourEmulator() {
	d.t.Helper()
	var vm struct{ Process process.Process }
	d.eventually("QEMU runs", 15*time.Minute, func() error { // Its image may have to be built first.
		records, _ := filepath.Glob(filepath.Join(d.data(), "s1", "qemu", "vms", "machines", "*", "vm.json"))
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
		d.t.Logf("the emulator keeps its share: %v", err)
	}
}
