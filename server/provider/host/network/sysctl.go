package network

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/server/provider/host/files"
)

// sysctl is a host-wide setting for which machines need a minimum value.
type sysctl struct {
	// path is relative to /proc/sys.
	path    string
	minimum int
}

var sysctls = []sysctl{
	{"net/ipv4/ip_forward", 1},
	// Each machine has about ten inotify instances, which all count against the host's root; the kernel's default is 128.
	{"fs/inotify/max_user_instances", 4096},
}

// The raised settings are shared by all providers on the host, and are reference-counted with files. sysctlDir stores the original
// values, and usersDir has one file for each provider that needs the raised values. The last provider to release them restores the
// originals. Both directories are under /run, because a reboot also resets the settings.
const (
	runDir     = "/run/provisionr"
	sysctlDir  = runDir + "/sysctl"
	usersDir   = sysctlDir + "/holders"
	sysctlLock = runDir + "/sysctl.lock"
)

func (s sysctl) procPath() string { return filepath.Join("/proc/sys", s.path) }

// backupPath returns the file in which the setting's original value is saved.
func (s sysctl) backupPath() string {
	return filepath.Join(sysctlDir, strings.ReplaceAll(s.path, "/", "."))
}

// raise raises the setting to its minimum, first saving the original value unless one is saved already.
func (s sysctl) raise() error {
	data, err := os.ReadFile(s.procPath())
	if err != nil {
		return err
	}
	data = bytes.TrimSpace(data)
	if value, err := strconv.Atoi(string(data)); err != nil || value >= s.minimum {
		return err
	}
	if _, err := os.Stat(s.backupPath()); errors.Is(err, fs.ErrNotExist) {
		if err := files.Write(s.backupPath(), data); err != nil {
			return err
		}
	}
	return os.WriteFile(s.procPath(), []byte(strconv.Itoa(s.minimum)), 0)
}

// restore puts the original value back, unless someone else has changed the setting meanwhile.
func (s sysctl) restore() error {
	original, err := os.ReadFile(s.backupPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	current, err := os.ReadFile(s.procPath())
	if err != nil {
		return err
	}
	if string(bytes.TrimSpace(current)) == strconv.Itoa(s.minimum) {
		if err := os.WriteFile(s.procPath(), original, 0); err != nil {
			return err
		}
	}
	return os.Remove(s.backupPath())
}

// acquireSysctls registers a provider as a user of the settings, and raises them. It is idempotent.
func acquireSysctls(ctx context.Context, user string) error {
	if err := os.MkdirAll(usersDir, 0o700); err != nil {
		return err
	}
	return withSysctlLock(ctx, func() error {
		// The last user may have removed the directories while this call waited for the lock.
		err := errors.Join(os.MkdirAll(usersDir, 0o700), os.WriteFile(filepath.Join(usersDir, user), nil, 0o600))
		for _, s := range sysctls {
			err = errors.Join(err, s.raise())
		}
		return err
	})
}

// releaseSysctls unregisters a user of the settings, and restores their original values if no other user remains.
func releaseSysctls(ctx context.Context, user string) error {
	if _, err := os.Stat(usersDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return withSysctlLock(ctx, func() error {
		if err := os.Remove(filepath.Join(usersDir, user)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if others, err := os.ReadDir(usersDir); err != nil || len(others) > 0 {
			return err
		}
		var err error
		for _, s := range sysctls {
			err = errors.Join(err, s.restore())
		}
		if err != nil {
			return err
		}
		return errors.Join(os.Remove(usersDir), os.Remove(sysctlDir))
	})
}

// withSysctlLock calls do under the host-wide lock. If sysctlDir is gone afterwards, it removes the lock file too, so that nothing is
// left on the host.
func withSysctlLock(ctx context.Context, do func() error) error {
	lock, err := files.Acquire(ctx, sysctlLock, nil)
	if err != nil {
		return err
	}
	err = do()
	if _, statErr := os.Stat(sysctlDir); errors.Is(statErr, fs.ErrNotExist) {
		err = errors.Join(err, lock.Remove())
		_ = os.Remove(runDir) // fails if it holds other files
	} else {
		lock.Release()
	}
	if err != nil {
		return fmt.Errorf("cannot change settings of the host's kernel: %w", err)
	}
	return nil
}
