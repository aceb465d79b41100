//go:build machine

package machines

//test:run long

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

// TestPowerCut cuts a virtual machine's power while dpkg is running.
// Safeguard: An installation of packages that a power cut interrupted is finished, with its files intact.
func TestPowerCut(t *testing.T) {
	d := harness.StartCluster(t)
	// Disable repair, because the test restarts QEMU itself. The provider considers the machine stopped, and would start it a second
	// time.
	vms := d.SecondSubnet.Fill(harness.QemuPoolManifest) + "  safety: {repairDisabled: true}\n"
	d.CLI("apply", "-f", d.WriteManifest(vms), "--yes", "--timeout", "20m")
	d.WaitReady("vm", 1)
	cutPower(t, d, d.WriteManifest(vms+"  packages: [{name: mc}]\n"))
}

// cutPower applies a manifest that installs a package, kills QEMU while dpkg is running, and restarts QEMU with the same command line.
// It then waits until the agent has completed the installation.
func cutPower(t *testing.T, d *harness.Cluster, manifest string) {
	d.CLI("apply", "-f", manifest, "--yes", "--no-wait")
	dir := filepath.Join(d.DataDir(), "s1", "qemu", "vms", "machines", d.MachinesBySlot("vm")["vm-1"].Metadata.Name)
	d.Eventually("dpkg is running", 5*time.Minute, func() error {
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
	cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	args := strings.Split(strings.TrimSuffix(string(cmdline), "\x00"), "\x00")
	d.Eventually("QEMU starts again", time.Minute, func() error {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	// The provider did not start this QEMU process, so the test must kill it.
	t.Cleanup(func() {
		text, err := os.ReadFile(filepath.Join(dir, "qemu.pid"))
		if err != nil {
			return // The machine and its directory are already deleted.
		}
		if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	})
	resumeGuest(t, dir)
	d.Eventually("the installation is complete", 10*time.Minute, func() error {
		out, err := d.TryCLI("exec", "vm-1", "--", "sh", "-c",
			"dpkg --audit; dpkg-query -W -f '${db:Status-Abbrev}\\n' mc; dpkg --verify mc mc-data | grep -v missing")
		// Missing files are ignored because the image excludes documentation. All other files must be intact.
		if strings.TrimSpace(out) != "ii" {
			return fmt.Errorf("%q: %w", out, err)
		}
		return nil
	})
	d.WaitReady("vm", 1)
}

// resumeGuest sends the QMP command "cont" to a QEMU that was started paused. It reaches the socket through a descriptor of its
// directory, because the length of a socket's path is limited.
func resumeGuest(t *testing.T, dir string) {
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
