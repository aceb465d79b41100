//go:build !linux

package transfer

import (
	"os"
	"time"
)

// Only Linux's timestamps are trusted.

func findQuietFiles(*os.File, time.Duration, string) quietFiles { return quietFiles{} }

func watchClock() func() bool { return func() bool { return true } }
