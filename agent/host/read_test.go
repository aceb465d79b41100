package host_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
)

// OpenDirect is a fast path for names without symbolic links or "..". For any other name it returns ErrIndirect, even if the file is
// missing, so that the caller resolves the path safely within the root.
func TestOpenDirectLeavesLinksAndParentsToTheCaller(t *testing.T) {
	h := host.Host{Root: t.TempDir()}
	if err := errors.Join(
		h.MkdirAll("/etc", 0o755),
		h.WriteFile("/etc/f", nil, host.Attributes{}),
		os.Symlink("etc", filepath.Join(h.Root, "dir")),
		os.Symlink("missing", filepath.Join(h.Root, "dangling")),
	); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]error{
		"/etc/f":       nil,
		"/etc/missing": fs.ErrNotExist,
		"/dir/f":       host.ErrIndirect,
		"/dir/missing": host.ErrIndirect,
		"/dangling":    host.ErrIndirect,
		"/../etc/f":    host.ErrIndirect,
	} {
		f, err := h.OpenDirect(name, host.ReadFlags)
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
		if err == nil {
			f.Close()
		}
	}
}

// Links are resolved as in a chroot: an absolute target and ".." stay inside h.Root. The link "outside" has the file's real path as its
// target, which does not exist inside the root.
func TestReadFileFollowsLinksWithinTheRoot(t *testing.T) {
	h := host.Host{Root: t.TempDir()}
	err := errors.Join(h.MkdirAll("/etc", 0o755), h.WriteFile("/file", []byte("content"), host.Attributes{}))
	for name, target := range map[string]string{
		"absolute": "/file", "chain": "absolute", "above": "../../file", "outside": h.Root + "/file", "loop": "/etc/loop",
	} {
		err = errors.Join(err, os.Symlink(target, filepath.Join(h.Root, "etc", name)))
	}
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]error{"absolute": nil, "chain": nil, "above": nil, "outside": fs.ErrNotExist, "loop": syscall.ELOOP} {
		if got, err := h.ReadFile("/etc/" + name); !errors.Is(err, want) || err == nil && string(got) != "content" {
			t.Errorf("%s: got %q, %v, want error %v", name, got, err, want)
		}
	}
}
