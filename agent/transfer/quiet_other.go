//go:build !linux

package transfer

import (
	"os"
	"time"
)

// Only Linux's timestamps are trusted.

func findQuietFiles(*os.File, time.Duration) quietFiles { return quietFiles{} }

func watchClock() func() bool { return func() bool { return true } }
