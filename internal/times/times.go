// Package times provides timing helpers for control loops: choosing the next wake-up time, a cancellable sleep, and pacing periodic
// work.
package times

import (
	"context"
	"time"
)

// Earliest returns the earlier of two times, where zero means never.
func Earliest(a, b time.Time) time.Time {
	bIsEarlier := !b.IsZero() && b.Before(a)
	if a.IsZero() || bIsEarlier {
		return b
	}
	return a
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
