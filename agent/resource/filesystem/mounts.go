package filesystem

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	// frozenDir has a marker file for each file system that was made read-only for a copy. A reboot clears both the markers and the
	// read-only state.
	frozenDir = "/run/provisionr-agent/frozen/"
	// remountTimeout covers writing out all that is cached.
	remountTimeout = 5 * time.Minute
	// readOnly is ST_RDONLY in statfs(2).
	readOnly = 1
)

// Mounts measures file systems and makes them read-only, so that their data can be copied to a replacement machine.
type Mounts struct{ Host *host.Host }

// Usage returns the usage of the file system mounted at path. It is an error if path is not a mount point.
func (m Mounts) Usage(path string) (host.Usage, error) {
	fs, err := m.statfs(path)
	return host.UsageOf(fs), err
}

func (m Mounts) statfs(path string) (fs syscall.Statfs_t, err error) {
	mounted, err := mounts(m.Host)
	if err != nil {
		return fs, err
	}
	if mountAt(mounted, path) == nil {
		return fs, fmt.Errorf("nothing is mounted at %s", path)
	}
	err = syscall.Statfs(filepath.Join(m.Host.Root, path), &fs)
	return fs, err
}

// Freeze writes a file system out and makes it read-only. The kernel refuses that while a file is open for writing.
func (m Mounts) Freeze(ctx context.Context, path string) error {
	if fs, err := m.statfs(path); err != nil || fs.Flags&readOnly != 0 {
		return err
	}
	if err := m.Host.MkdirAll(frozenDir, 0o755); err != nil {
		return err
	}
	if err := m.Host.WriteFile(frozenMarker(path), nil, host.Attributes{}); err != nil {
		return err
	}
	if err := m.remount(ctx, path, "ro"); err != nil {
		return fmt.Errorf("cannot make %s read-only; if a program still writes there, list its unit under services: %w", path, err)
	}
	return nil
}

// Thaw undoes Freeze, if that was called.
func (m Mounts) Thaw(ctx context.Context, path string) error {
	if !m.frozen(path) {
		return nil
	}
	if err := m.remount(ctx, path, "rw"); err != nil {
		return fmt.Errorf("cannot make %s writable again: %w", path, err)
	}
	return m.Host.Remove(frozenMarker(path))
}

func (m Mounts) frozen(path string) bool { return conffile.Exists(m.Host, frozenMarker(path)) }

func frozenMarker(path string) string { return frozenDir + host.UnitForPath(path, "mount") }

func (m Mounts) remount(ctx context.Context, path, mode string) error {
	_, err := command.Run(ctx, m.Host, host.Command{Path: "mount", Args: []string{"-o", "remount," + mode, path}, Timeout: remountTimeout})
	return err
}
