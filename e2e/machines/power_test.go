//go:build machine && power

package machines

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestPowerCut takes the power from a virtual machine while dpkg is at work. It is long, and run by hand: make test-power.
// Safeguard: An installation of packages that a power cut interrupted is finished, with its files intact.
func TestPowerCut(t *testing.T) {
	d := harness.StartCluster(t)
	// The test starts QEMU again by itself, so the provider takes the machine for stopped and would start it too.
	vms := d.SecondSubnet.Fill(harness.QemuPoolManifest) + "  safety: {repairDisabled: true}\n"
	d.CLI("apply", "-f", d.WriteManifest(vms), "--yes", "--timeout", "20m")
	d.WaitReady("vm", 1)
	cutPower(t, d, d.WriteManifest(vms+"  packages: [{name: mc}]\n"))
}

// cutPower ends the machine in mid-transaction, without a word to its kernel, and starts it again.
func cutPower(t *testing.T, d *harness.Cluster, manifest string) {
	d.CLI("apply", "-f", manifest, "--yes", "--no-wait")
	dir := filepath.Join(d.DataDir(), "s1", "qemu", "vms", "machines", d.MachinesBySlot("vm")["vm-1"].Metadata.Name)
	d.Eventually("dpkg is at work", 5*time.Minute, func() error {
		_, err := d.TryCLI("exec", "vm-1", "--", "pgrep", "-x", "dpkg")
		return err
	})
	text, err := os.ReadFile(filepath.Join(dir, "qemu.pid"))
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	d.Eventually("it starts again", time.Minute, func() error {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	// It is not the provider's: the test ends it.
	t.Cleanup(func() {
		text, err := os.ReadFile(filepath.Join(dir, "qemu.pid"))
		if err != nil {
			return // its folder is gone with it
		}
		if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	})
	resume(t, dir)
	d.Eventually("the transaction is ended", 10*time.Minute, func() error {
		out, err := d.TryCLI("exec", "vm-1", "--", "sh", "-c",
			"dpkg --audit; dpkg-query -W -f '${db:Status-Abbrev}\\n' mc; dpkg --verify mc mc-data | grep -v missing")
		// The image leaves documentation out: what is there must be whole.
		if strings.TrimSpace(out) != "ii" {
			return fmt.Errorf("%q: %w", out, err)
		}
		return nil
	})
	d.WaitReady("vm", 1)
}

// resume lets a machine that was started stopped run, over QEMU's machine protocol. A socket's path is short, so that it is
// reached through its folder.
func resume(t *testing.T, dir string) {
	t.Helper()
	folder, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	c, err := net.Dial("unix", fmt.Sprintf("/proc/self/fd/%d/qmp.sock", folder.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	answers := json.NewDecoder(c)
	for _, command := range []string{`{"execute":"qmp_capabilities"}`, `{"execute":"cont"}`, `{"execute":"query-status"}`} {
		var answer json.RawMessage
		if err := answers.Decode(&answer); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte(command)); err != nil {
			t.Fatal(err)
		}
	}
}
