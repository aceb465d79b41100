//go:build machine

package machines

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const bakedPool = `apiVersion: provisionr/v1
kind: Pool
metadata: {name: baked}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  packages: [memcached, ssl-cert]
  users: [{name: memcache, system: true, uid: 997}] # systemd-resolved runs with this UID in the image.
  groups: [{name: ssl-cert, gid: 900}]
  files:
    - {path: /etc/memcached.conf, content: "-p 11333\n-u memcache\n-l 127.0.0.1\n"}
    - {path: /etc/password, secret: password}
`

// TestMachinesFromOneImageShareNoIdentity bakes an image, which has a pool's packages preinstalled. It checks that the image contains
// no machine ID, key or secret, and that two machines booted from it generate their own IDs and keys.
//
// Safeguard: Machines from one baked image share no identity.
func TestMachinesFromOneImageShareNoIdentity(t *testing.T) {
	t.Parallel()
	const secret = "only-the-pool-knows-this"
	d := harness.StartCluster(t)
	file := filepath.Join(d.Dir, "secret")
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	d.CLI("secret", "set", "password", "--from-file", file)
	d.CLI("apply", "-f", d.WriteManifest(bakedPool), "--yes")
	if described := awaitImage(d, "baked", 5*time.Minute); !strings.Contains(described, "each machine still installs ssl-cert;") {
		t.Errorf("want ssl-cert to be left out of the image, but the pool is described as\n%s", described)
	}
	// The first machine has resolved the packages for the image. The next two boot from it.
	d.CLI("scale", "baked", "3", "--yes")
	d.WaitReady("baked", 3)

	images := filepath.Join(d.DataDir(), "s1", "local", "images", "*")
	image, _ := filepath.Glob(filepath.Join(images, "upper"))
	if len(image) != 1 {
		t.Fatalf("the images are %v, want one", image)
	}
	for _, machineSpecific := range []string{
		"etc/machine-id", "etc/ssh/ssh_host_*", "var/lib/systemd/random-seed", "etc/ssl/private/*", "etc/provisionr", "var/lib/cloud/instance*",
		"var/lib/cloud/seed/*", "var/log/*.log", "var/log/journal/*",
	} {
		found, _ := filepath.Glob(filepath.Join(image[0], machineSpecific))
		for _, name := range found {
			if info, err := os.Lstat(name); err != nil || info.Size() > 0 {
				t.Errorf("the image has %s", name)
			}
		}
	}
	grep := exec.Command("grep", "-rlE", secret+"|baked-[123]|^-----BEGIN [A-Z ]*PRIVATE KEY-----$", image[0])
	if out, _ := grep.CombinedOutput(); grep.ProcessState.ExitCode() != 1 {
		t.Errorf("the image has a secret, a name of the pool or a key:\n%s", out)
	}

	on := func(slot, script string) string { return d.CLI("exec", slot, "--", "sh", "-ec", script) }
	// A container has no random seed.
	const identities = "sha256sum /etc/machine-id /etc/ssh/ssh_host_ed25519_key /etc/ssl/private/ssl-cert-snakeoil.key"
	first, second := on("baked-2", identities), on("baked-3", identities)
	for line := range strings.Lines(first) {
		if strings.Contains(second, line) {
			t.Errorf("both machines have %s", line)
		}
	}
	if got := on("baked-2", "awk '$3 == \"install\" {print $4}' /var/log/dpkg.log"); strings.TrimSpace(got) != "ssl-cert:all" {
		t.Errorf("baked-2 installed %q, want only ssl-cert", got)
	}
	// The manifest does not list the service, so nothing would restart memcached if it had started at boot with its default port.
	if got := on("baked-2", "systemctl is-enabled memcached; ss -Hltn"); !strings.Contains(got, ":11333") {
		t.Errorf("memcached did not wait for its file:\n%s", got)
	}
	if got := on("baked-2", "echo $(id -u memcache) $(stat -c %g /etc/ssl/private)"); strings.TrimSpace(got) != "997 900" {
		t.Errorf("the packages' account and group have the IDs %q, want those of the manifest", got)
	}

	d.CLI("delete", "pool", "baked", "--yes", "--wait")
	d.Eventually("the image is deleted", time.Minute, func() error {
		if left, _ := filepath.Glob(images); len(left) > 0 {
			return fmt.Errorf("%v is left", left)
		}
		return nil
	})
}

// awaitImage waits until the pool's new machines boot from a baked image, and returns the pool's description.
func awaitImage(d *harness.Cluster, pool string, within time.Duration) (described string) {
	d.T.Helper()
	d.Eventually("the image is baked", within, func() error {
		described = d.CLI("describe", "pool", pool)
		if strings.Contains(described, "BakeFailed") {
			d.T.Fatal(described)
		}
		if !strings.Contains(described, "it is baked again after") {
			return fmt.Errorf("the pool is described as\n%s", described)
		}
		return nil
	})
	return described
}
