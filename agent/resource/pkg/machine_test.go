//go:build machine

package pkg

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// smallPackages are small packages that a Debian standard system lacks.
var smallPackages = []string{"tree", "jq", "ncdu", "rsync", "unzip", "strace", "socat", "pv", "htop", "bc"}

// basePath is a Debian standard system with package lists, and with smallPackages in apt's cache. It is reused between test runs.
const basePath = "/var/cache/provisionr/standard-2"

// chrooted runs programs within a root directory.
type chrooted struct{ root string }

func (c chrooted) Run(ctx context.Context, cmd host.Command) (host.Result, error) {
	cmd.Args = append([]string{c.root, cmd.Path}, cmd.Args...)
	cmd.Path = "chroot"
	return host.Processes{}.Run(ctx, cmd)
}

func ensureBaseSystem(t *testing.T) string {
	t.Helper()
	if _, err := os.Stat(basePath); err == nil {
		return basePath
	}
	temp := basePath + ".making"
	run(t, "rm", "-rf", temp)
	run(t, "mkdir", "-p", filepath.Dir(temp))
	run(t, "mmdebstrap", "--variant=standard", "--include=ca-certificates,systemd,openssh-server,nftables,sudo",
		"--skip=cleanup/apt/lists,cleanup/apt/cache",
		"--customize-hook=chroot \"$1\" apt-get -qq update", "--customize-hook=chroot \"$1\" apt-get clean",
		"--customize-hook=chroot \"$1\" apt-get -y --download-only install "+strings.Join(smallPackages, " "), "bookworm", temp)
	run(t, "mv", temp, basePath)
	return basePath
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "PATH=/usr/sbin:/usr/bin:/sbin:/bin")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
	return string(out)
}

// newDebianHost mounts a new copy of the base, whose changes stay in memory.
func newDebianHost(t *testing.T) *host.Host {
	t.Helper()
	dir := t.TempDir()
	mount(t, "tmpfs", dir, "tmpfs", "size=1G")
	return mountOverlay(t, dir, ensureBaseSystem(t))
}

// cloneHost returns a copy of a host from newDebianHost. The original must not change afterwards.
func cloneHost(t *testing.T, h *host.Host) *host.Host {
	t.Helper()
	dir := t.TempDir()
	mount(t, "tmpfs", dir, "tmpfs", "size=1G")
	return mountOverlay(t, dir, filepath.Join(filepath.Dir(h.Root), "upper")+":"+ensureBaseSystem(t))
}

func mount(t *testing.T, source, at, kind, options string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(at, 0o755), unix.Mount(source, at, kind, 0, options)); err != nil {
		t.Fatal(err)
	}
	unmountLater(t, at)
}

func unmountLater(t *testing.T, at string) {
	t.Cleanup(func() {
		if err := unix.Unmount(at, 0); err != nil {
			t.Error(err)
		}
	})
}

// mountOverlay mounts a machine made of layers, the uppermost first, with its changes in a directory.
func mountOverlay(t *testing.T, dir, layers string) *host.Host {
	t.Helper()
	for _, sub := range []string{"upper", "work"} {
		if err := os.Mkdir(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	root := filepath.Join(dir, "root")
	mount(t, "overlay", root, "overlay", fmt.Sprintf("lowerdir=%s,upperdir=%s/upper,workdir=%s/work", layers, dir, dir))
	mount(t, "proc", root+"/proc", "proc", "")
	mount(t, "tmpfs", root+"/dev", "tmpfs", "mode=755")
	for name, minor := range map[string]uint32{"null": 3, "zero": 5, "random": 8, "urandom": 9} {
		if err := unix.Mknod(root+"/dev/"+name, unix.S_IFCHR|0o666, int(unix.Mkdev(1, minor))); err != nil {
			t.Fatal(err)
		}
	}
	mount(t, "devpts", root+"/dev/pts", "devpts", "newinstance,ptmxmode=666")
	if err := os.Symlink("pts/ptmx", root+"/dev/ptmx"); err != nil {
		t.Fatal(err)
	}
	return &host.Host{Root: root, Commands: chrooted{root}}
}

func tenPackages() *desired.State {
	s := &desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{
		Packages: []*agentv1.Package{{Name: "chrony", Absent: true}},
	}}
	for _, name := range smallPackages {
		s.Pool.Packages = append(s.Pool.Packages, &agentv1.Package{Name: name})
	}
	return s
}

func apply(t *testing.T, h *host.Host, s *desired.State) {
	t.Helper()
	r := New(s, h)[0]
	if d, err := r.Check(t.Context()); err != nil || d.Empty() {
		t.Fatalf("Check before Apply = %q, %v, want a diff", d.Diff, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
		t.Fatalf("Check after Apply = %q, %v, want no diff", d.Diff, err)
	}
}

// TestHoldAndRemove sets and releases apt holds, and removes a package that has one, with the real dpkg and apt-get.
func TestHoldAndRemove(t *testing.T) {
	h := newDebianHost(t)
	s := tenPackages()
	s.Pool.Packages[1].Hold = true
	apply(t, h, s)
	if held := run(t, "chroot", h.Root, "apt-mark", "showhold"); held != "tree\n" {
		t.Errorf("apt holds = %q, want tree", held)
	}
	s.Pool.Packages[1].Absent, s.Pool.Packages[1].Hold = true, false
	s.Pool.Packages[2].Hold = true
	apply(t, h, s)
	if held := run(t, "chroot", h.Root, "apt-mark", "showhold"); held != "jq\n" {
		t.Errorf("apt holds = %q, want jq", held)
	}
	if _, err := os.Stat(h.Root + "/usr/bin/tree"); err == nil {
		t.Error("tree was not removed")
	}
	s.Pool.Packages[2].Hold = false
	apply(t, h, s)
	if held := run(t, "chroot", h.Root, "apt-mark", "showhold"); held != "" {
		t.Errorf("apt holds = %q, want none", held)
	}
}

func firstDeb(t *testing.T, h *host.Host, name string) string {
	t.Helper()
	found, err := filepath.Glob(h.Root + archivesDir + "/" + name + "_*.deb")
	if err != nil || len(found) == 0 {
		t.Fatal(name, err)
	}
	return filepath.Base(found[0])
}

func read(t *testing.T, h *host.Host, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(h.Root + name)
	if err != nil {
		t.Fatal(err)
	}
	return content
}
