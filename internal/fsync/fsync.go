// Package fsync flushes directories to disk.
package fsync

import (
	"errors"
	"os"
)

// Dir flushes a directory's entries to disk. Call it after creating, renaming or removing a file, because syncing the file itself does
// not make the change to its directory survive a power failure (fsync(2)).
func Dir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
