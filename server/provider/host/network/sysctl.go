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
	// path below /proc/sys, and the least value.
	path  string
	least int
}

var sysctls = []sysctl{
	{"net/ipv4/ip_forward", 1},
	// Each machine has about ten inotify instances, which all count against the host's root; the kernel's default is 128.
	{"fs/inotify/max_user_instances", 4096},
}

// sysctlDir stores the original values, and holdersDir one file per provider that needs the raised ones. The last provider to
// release them restores the originals. Both are under /run, because a reboot also resets the settings.
const (
	runDir     = "/run/provisionr"
	sysctlDir  = runDir + "/sysctl"
	holdersDir = sysctlDir + "/holders"
	sysctlLock = runDir + "/sysctl.lock"
)

func (s sysctl) file() string { return filepath.Join("/proc/sys", s.path) }
func (s sysctl) former() string {
	return filepath.Join(sysctlDir, strings.ReplaceAll(s.path, "/", "."))
}

// raise raises the setting to its minimum, first saving the original value unless one is saved already.
func (s sysctl) raise() error {
	data, err := os.ReadFile(s.file())
	if err != nil {
		return err
	}
	data = bytes.TrimSpace(data)
	if value, err := strconv.Atoi(string(data)); err != nil || value >= s.least {
		return err
	}
	if _, err := os.Stat(s.former()); errors.Is(err, fs.ErrNotExist) {
		if err := files.Write(s.former(), data); err != nil {
			return err
		}
	}
	return os.WriteFile(s.file(), []byte(strconv.Itoa(s.least)), 0)
}

// restore puts the recorded value back, unless someone else has changed the setting meanwhile.
func (s sysctl) restore() error {
	former, err := os.ReadFile(s.former())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	present, err := os.ReadFile(s.file())
	if err != nil {
		return err
	}
	if string(bytes.TrimSpace(present)) == strconv.Itoa(s.least) {
		if err := os.WriteFile(s.file(), former, 0); err != nil {
			return err
		}
	}
	return os.Remove(s.former())
}

// holdSysctls raises the settings for a holder. It may be repeated.
func holdSysctls(ctx context.Context, holder string) error {
	if err := os.MkdirAll(holdersDir, 0o700); err != nil {
		return err
	}
	return withSysctls(ctx, func() error {
		// The last holder may have removed the directories while this call waited for the lock.
		err := errors.Join(os.MkdirAll(holdersDir, 0o700), os.WriteFile(filepath.Join(holdersDir, holder), nil, 0o600))
		for _, s := range sysctls {
			err = errors.Join(err, s.raise())
		}
		return err
	})
}

// releaseSysctls restores the settings when no other holder needs them.
func releaseSysctls(ctx context.Context, holder string) error {
	if _, err := os.Stat(holdersDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return withSysctls(ctx, func() error {
		if err := os.Remove(filepath.Join(holdersDir, holder)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if others, err := os.ReadDir(holdersDir); err != nil || len(others) > 0 {
			return err
		}
		var err error
		for _, s := range sysctls {
			err = errors.Join(err, s.restore())
		}
		if err != nil {
			return err
		}
		return errors.Join(os.Remove(holdersDir), os.Remove(sysctlDir))
	})
}

func withSysctls(ctx context.Context, do func() error) error {
	lock, err := files.Acquire(ctx, sysctlLock, nil)
	if err != nil {
		return err
	}
	err = do()
	if _, gone := os.Stat(sysctlDir); errors.Is(gone, fs.ErrNotExist) {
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
