//go:build linux

package hosttest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
)

// Debian returns a host that is a temporary chroot, with no packages, apt sources or keys. It runs the real apt-get and dpkg from an
// overlay of this machine's /usr. It needs root.
func Debian(t testing.TB) host.Host {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil { // apt reads as another user
		t.Fatal(err)
	}
	var mounted []string
	t.Cleanup(func() {
		for _, at := range slices.Backward(mounted) {
			if err := unix.Unmount(at, unix.MNT_DETACH); err != nil {
				t.Error(err)
			}
		}
	})
	mount := func(source, at, kind, options string) {
		if err := errors.Join(os.MkdirAll(at, 0o755), unix.Mount(source, at, kind, 0, options)); err != nil {
			t.Fatal(err)
		}
		mounted = append(mounted, at)
	}
	mount("tmpfs", dir, "tmpfs", "mode=755")
	h := host.Host{Root: filepath.Join(dir, "root")}
	h.Commands = chrooted(h.Root)
	for _, sub := range []string{
		"upper", "work", "root/proc", "root/dev", "root/etc/apt/sources.list.d", "root/etc/apt/apt.conf.d", "root/etc/apt/preferences.d",
		"root/etc/apt/trusted.gpg.d", "root/etc/alternatives", "root/var/lib/dpkg/info", "root/var/lib/dpkg/updates",
		"root/var/lib/dpkg/triggers", "root/var/lib/apt/lists/partial",
		"root/var/cache/apt/archives/partial", "root/var/log/apt", "root/run", "root/tmp",
	} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(h.Root+"/tmp", 0o777|os.ModeSticky); err != nil {
		t.Fatal(err)
	}
	mount("overlay", h.Root+"/usr", "overlay", "lowerdir=/usr,upperdir="+dir+"/upper,workdir="+dir+"/work")
	for _, link := range []string{"bin", "sbin", "lib", "lib64"} {
		if err := os.Symlink("usr/"+link, filepath.Join(h.Root, link)); err != nil {
			t.Fatal(err)
		}
	}
	for name, minor := range map[string]uint32{"null": 3, "zero": 5, "random": 8, "urandom": 9} {
		if err := errors.Join(unix.Mknod(h.Root+"/dev/"+name, unix.S_IFCHR, int(unix.Mkdev(1, minor))),
			os.Chmod(h.Root+"/dev/"+name, 0o666)); err != nil {
			t.Fatal(err)
		}
	}
	mount("proc", h.Root+"/proc", "proc", "")
	for _, name := range []string{"/etc/passwd", "/etc/group", "/etc/ld.so.cache"} {
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		Write(t, h, name, string(content))
	}
	Write(t, h, "/var/lib/dpkg/status", "")
	awk, err := filepath.EvalSymlinks("/usr/bin/awk") // for apt-key; alternatives are symlinks that go through /etc
	if err == nil {
		err = os.Symlink(awk, h.Root+"/etc/alternatives/awk")
	}
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// chrooted runs programs within a root directory.
type chrooted string

// Run implements host.Commands.
func (root chrooted) Run(ctx context.Context, c host.Command) (host.Result, error) {
	c.Args = append([]string{string(root), c.Path}, c.Args...)
	c.Path = "chroot"
	return host.Processes{}.Run(ctx, c)
}
