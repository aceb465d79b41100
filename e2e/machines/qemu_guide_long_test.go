//go:build machine

package machines

//test:run long

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// TestGuideToQemu applies what `provisionr init` writes for qemu, with only the subnet changed.
func TestGuideToQemu(t *testing.T) {
	t.Parallel()
	d := harness.NewCluster(t)
	d.PlainQemu = true
	d.Args = append([]string{"dev"}, d.IsolationFlags()...)
	t.Cleanup(d.Remove)
	d.Start()

	written := d.CLI(append(doctest.Args(t, "reference/providers/qemu.md: init"), "--out", "-")...)
	manifest := d.WriteManifest(strings.Replace(written, "10.214.0.0/24", d.SecondSubnet.CIDR(), 1))
	t.Log(d.CLI(append(doctest.Args(t, "reference/providers/qemu.md: apply", "app.yaml", manifest), "--yes")...))
	d.ExpectOutput("Hello from app-2", "exec", "app-1", "--", "curl", "-s", "app-2.provisionr.internal")
	t.Run("baked image", func(t *testing.T) { bootFromBakedImage(t, d.ForTest(t)) })
}

// bootFromBakedImage adds a third machine to the pool. The machine must boot from a baked image (one with the pool's packages
// preinstalled), have its own identity, and install nothing. The image must be deleted with the pool.
func bootFromBakedImage(t *testing.T, d *harness.Cluster) {
	awaitImage(d, "app", 20*time.Minute)
	d.WaitForOutput("cached", "audit", "cloud", "qemu")
	d.CLI("scale", "app", "3")
	d.CLI("wait", "pool/app", "--timeout", "20m")
	d.WaitReady("app", 3)

	dir := filepath.Join(d.DataDir(), "s1", "qemu", "qemu")
	m := d.MachinesBySlot("app")["app-3"]
	links, _ := filepath.Glob(filepath.Join(dir, "machines", "*", "baked.qcow2"))
	if len(links) != 1 || !strings.Contains(links[0], m.Metadata.Name) {
		t.Errorf("only %s should have a disk that is backed by the baked image: %v", m.Metadata.Name, links)
	}
	if got := d.CLI("exec", "app-3", "--", "sh", "-c", "cat /var/log/dpkg.log; nginx -v"); strings.Contains(got, " install nginx-light:") {
		t.Errorf("the machine installed the package itself:\n%s", got)
	}
	for _, file := range []string{"/etc/machine-id", "/etc/hostname", "/etc/ssh/ssh_host_ed25519_key.pub"} {
		if got := d.CLI("exec", "app-3", "--", "cat", file); got == "" || got == d.CLI("exec", "app-1", "--", "cat", file) {
			t.Errorf("%s on app-3 is %q, want it nonempty and different from app-1's", file, got)
		}
	}

	d.CLI("delete", "pool", "app", "--yes", "--wait")
	d.Eventually("the image is deleted", 2*time.Minute, func() error {
		if left, _ := filepath.Glob(filepath.Join(dir, "images", "*")); len(left) > 0 {
			return fmt.Errorf("left: %v", left)
		}
		return nil
	})
}
