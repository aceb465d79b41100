package hosttest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
)

// New returns a host on an empty temporary directory with scripted commands and in-memory units.
func New(t testing.TB) (host.Host, *Commands, *Units) {
	t.Helper()
	c, u := &Commands{}, &Units{}
	return host.Host{Root: t.TempDir(), Commands: c, Units: u}, c, u
}

// Write creates a file and its parent directories below the host's root.
func Write(t testing.TB, h host.Host, name, content string) {
	t.Helper()
	path := filepath.Join(h.Root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// EnableSELinux makes SELinux appear to be enforcing on the host, and makes the commands that label files succeed.
func EnableSELinux(t testing.TB, h host.Host, c *Commands) {
	t.Helper()
	Write(t, h, "/sys/fs/selinux/enforce", "1")
	c.Answer("restorecon", "")
	c.Answer("chcon", "")
}
