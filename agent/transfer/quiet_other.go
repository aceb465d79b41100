//go:build !linux

package transfer

import (
	"errors"
	"os"
	"time"
)

// findQuietFiles is unsupported, because only on Linux is a file's ctime trusted to show every change. No checksums are cached.

func findQuietFiles(*os.File, time.Duration, string) (quietFiles, error) {
	return quietFiles{}, errors.ErrUnsupported
}

// watchClock returns a function that always reports that the clock may have been set.
func watchClock() func() bool { return func() bool { return true } }
