//go:build linux

package main

import (
	"runtime"
	"runtime/debug"
	"testing"
)

// limitMemory must raise Go's soft memory limit while the agent has a large live heap, and lower the limit again afterwards.
func TestMemoryLimitFollowsALargeJob(t *testing.T) {
	const size = 4 * memoryLimit
	// expectLimit forces garbage collections until accept approves of the limit. SetMemoryLimit(-1) only reads the limit.
	expectLimit := func(want string, accept func(limit int64) bool) {
		t.Helper()
		for range 100 {
			if runtime.GC(); accept(debug.SetMemoryLimit(-1)) {
				return
			}
		}
		t.Fatalf("the limit is %d bytes, want it %s", debug.SetMemoryLimit(-1), want)
	}
	go limitMemory()

	expectLimit("raised while collections are frequent", func(limit int64) bool { return limit >= memoryLimit+busyGarbage })

	job := make([]byte, size)
	expectLimit("well above the job's size", func(limit int64) bool { return limit > 2*size })
	runtime.KeepAlive(job)

	expectLimit("low again after the job", func(limit int64) bool { return limit < size })
}

// An idle agent must have room for garbage whatever the runtime's overhead is, or the collector never rests.
func TestIdleLimitLeavesRoomForGarbage(t *testing.T) {
	for name, c := range map[string]struct{ live, overhead, want int64 }{
		"small agent":                  {live: 2 << 20, overhead: 8 << 20, want: memoryLimit},
		"large live heap":              {live: 20 << 20, overhead: 14 << 20, want: 80 << 20},
		"overhead left by a large job": {live: 3 << 20, overhead: 14 << 20, want: 17<<20 + minHeadroom},
	} {
		if got := idleLimit(c.live, c.overhead); got != c.want {
			t.Errorf("%s: limit = %d, want %d", name, got, c.want)
		}
	}
}
