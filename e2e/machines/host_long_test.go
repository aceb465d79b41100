//go:build machine

package machines

//test:run long

import (
	"os"
	"os/exec"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

// changeRoot is a script that runs a command in another root file system ($1), sharing this host's kernel, devices, network and package
// cache. Writes go to an overlay in the directory $2, so the root file system is not modified. The script uses pivot_root because the
// kernel refuses to create user namespaces inside a chroot(2).
const changeRoot = `
tree=$1 disk=$2 repo=$3
shift 3
mkdir -p "$disk/upper" "$disk/work" "$disk/root" "$disk/cache/apt" /var/cache/provisionr/apt
mount -t overlay overlay -o "lowerdir=$tree,upperdir=$disk/upper,workdir=$disk/work" "$disk/root"
mkdir -p "$disk/root/var/cache/provisionr" "$disk/root$repo"
for d in proc sys dev run tmp var/tmp "${repo#/}"; do mount --rbind "/$d" "$disk/root/$d"; done
mount --bind "$disk/cache" "$disk/root/var/cache/provisionr"
mount --bind /var/cache/provisionr/apt "$disk/root/var/cache/provisionr/apt"
cp --remove-destination /etc/resolv.conf "$disk/root/etc/resolv.conf"
cd "$disk/root"
mkdir -p before
pivot_root . before
exec env -C "$repo/e2e/machines" "$@"
`

// buildDebian13Host builds a Debian 13 root file system with the programs that a server's host needs, and returns its path.
func buildDebian13Host(t *testing.T) string {
	t.Helper()
	tree, err := archive.Open(archive.Config{}).Build(t.Context(), rootFileSystems, rootfs.Recipe{Release: rootfs.Releases()[2], Packages: []string{
		"mmdebstrap", "debian-archive-keyring", "nftables", "iproute2", "iputils-ping", "bind9-dnsutils", "openssh-client", "ca-certificates", "curl", "procps",
		"qemu-system-x86", "qemu-utils", "xorriso", "e2fsprogs", "grub-pc-bin",
	}})
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

// TestHost13 runs TestPool and TestQemu as if the server's host ran Debian 13, with that release's QEMU 10, mmdebstrap, nftables,
// util-linux and package sources.
func TestHost13(t *testing.T) {
	t.Run("files", func(t *testing.T) { buildDebian13Host(t) })
	for _, name := range []string{"TestPool", "TestQemu"} {
		t.Run(name, func(t *testing.T) {
			disk, err := os.MkdirTemp("/var/tmp", "provisionr-test-")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if err := os.RemoveAll(disk); err != nil {
					t.Error(err)
				}
			})
			testBinary, err := os.Executable()
			if err != nil {
				t.Fatal(err)
			}
			cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "-ec", changeRoot, "sh",
				buildDebian13Host(t), disk, harness.RepoRoot, testBinary, "-test.v", "-test.run", "^"+name+"$")
			cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
			if err := cmd.Run(); err != nil {
				t.Error(err)
			}
		})
	}
}
