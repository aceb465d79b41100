//go:build !linux

package transfer

import (
	"errors"
	"os"
	"time"
)

// Only Linux's timestamps are trusted.

func findQuietFiles(*os.File, time.Duration, string) (quietFiles, error) {
	return quietFiles{}, errors.ErrUnsupported
}

func watchClock() func() bool { return func() bool { return true } }
