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
