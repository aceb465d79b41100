//go:build linux

package cache_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/agent/desired/cache"
	"github.com/provisionr/provisionr/e2e/support/need"
)

// If a new desired state does not fit on the disk, the cache keeps it in memory until a Flush succeeds. The old state is removed from
// the disk, because a restarted agent would otherwise revert the machine to it.
func TestFullDiskKeepsTheStateInMemory(t *testing.T) {
	dir := t.TempDir()
	need.Available(t, "root's right to mount", syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"))
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	c, filler := open(t, dir), filepath.Join(dir, "filler")
	commitState(t, c, "one")
	if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); err == nil {
		t.Fatal("the disk is not full")
	}
	commitState(t, c, "two")
	if got := c.Load().Pool.Variables["v"]; got != "two" {
		t.Errorf("in memory: got %q, want two", got)
	}
	if s, err := cache.Read(dir, acceptAll); s != nil || err != nil {
		t.Errorf("on the full disk: got %v, %v, want no outdated state", s, err)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	if s, err := cache.Read(dir, acceptAll); s == nil || s.Pool.Variables["v"] != "two" {
		t.Errorf("after space was freed: got %v, %v, want two", s, err)
	}
}
