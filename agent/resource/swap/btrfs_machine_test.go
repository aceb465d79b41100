//go:build machine

package swap

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestKernelSwapsToAFileOnBtrfs checks that the kernel accepts a file from allocate on btrfs, even in a compressed directory.
func TestKernelSwapsToAFileOnBtrfs(t *testing.T) {
	image, at := filepath.Join(t.TempDir(), "image"), t.TempDir()
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v: %s", args, err, out)
		}
	}
	run("truncate", "--size=256M", image)
	run("mkfs.btrfs", "-q", image)
	run("mount", "-o", "loop", image, at)
	t.Cleanup(func() { run("umount", at) })
	run("chattr", "+c", at) // files in it are compressed
	dir, err := os.OpenRoot(at)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if err := allocate(t.Context(), dir, "swap", 8<<20); err != nil {
		t.Fatal(err)
	}
	run("mkswap", "-q", filepath.Join(at, "swap"))
	run("swapon", filepath.Join(at, "swap"))
	run("swapoff", filepath.Join(at, "swap"))

	// Only the allocated file has the NOCOW flag. An ordinary file is copy-on-write.
	for name, copyOnWrite := range map[string]bool{"swap": false, "other": true} {
		f, err := dir.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		flags, err := unix.IoctlGetInt(int(f.Fd()), unix.FS_IOC_GETFLAGS)
		if err != nil || (flags&noCopy == 0) != copyOnWrite || !onBtrfs(f) {
			t.Errorf("%s has flags %#x, %v, want copy-on-write: %t", name, flags, err, copyOnWrite)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
