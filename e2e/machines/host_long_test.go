//go:build machine && long

package machines

import (
	"os"
	"os/exec"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

// changeRoot runs a command in another root file system that has this host's kernel, devices, network and packages that were
// downloaded, and keeps what it makes on a disk of the host. Nothing of the root file system is changed. It is no chroot(2), in which the
// kernel makes no user namespaces.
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

// host13 is a servers' host with Debian 13.
func host13(t *testing.T) string {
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

// TestHost13 has the life of a pool, and a virtual machine, with the programs of Debian 13 on the servers' host: QEMU 10,
// mmdebstrap, nftables, util-linux and its package sources.
func TestHost13(t *testing.T) {
	t.Run("files", func(t *testing.T) { host13(t) })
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
			test, err := os.Executable()
			if err != nil {
				t.Fatal(err)
			}
			cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "-ec", changeRoot, "sh",
				host13(t), disk, harness.RepoRoot, test, "-test.v", "-test.run", "^"+name+"$")
			cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
			if err := cmd.Run(); err != nil {
				t.Error(err)
			}
		})
	}
}
