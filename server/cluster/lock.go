package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/errs"
)

// LockFile, in the data directory, is locked by a running member and holds its process id.
const LockFile = "lock"

// Lock keeps a second process out of the data directory.
func Lock(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.New(errs.Internal, "cannot make the data directory: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, LockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot lock the data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, errs.New(errs.Conflict, "cannot start: another process runs on %s", dir).
			WithHint("stop it, or give another --data")
	}
	// Record the pid for finding the process. This fails on a full disk, which the log reports with a remedy.
	if f.Truncate(0) == nil {
		_, _ = fmt.Fprintln(f, os.Getpid())
	}
	return sync.OnceFunc(func() { f.Close() }), nil
}
