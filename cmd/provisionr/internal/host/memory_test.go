package host

import (
	"testing"
	"time"
)

func TestMemoryIsReleasedAfterABurst(t *testing.T) {
	const mib = 1 << 20
	var h heapHistory
	now := time.Unix(0, 0)
	for i, step := range []struct {
		after            time.Duration
		allocated, alive uint64
		want             bool
	}{
		{time.Second, 10 * mib, 4 * mib, false},   // The server starts.
		{time.Second, 10 * mib, 4 * mib, false},   // It is quiet, but has too little garbage.
		{time.Second, 100 * mib, 40 * mib, false}, // A burst is in progress.
		{time.Second, 101 * mib, 40 * mib, false},
		{time.Second, 101*mib + quietBytes, 40 * mib, true},
		{time.Second, 101*mib + quietBytes, 40 * mib, false},
		{time.Second, 300 * mib, 40 * mib, false},
		{time.Second, 300 * mib, 40 * mib, false},      // The last release is too recent.
		{releaseInterval, 300 * mib, 300 * mib, false}, // Most of the heap is live.
		{time.Second, 300 * mib, 40 * mib, true},
		{releaseInterval, 300*mib + quietBytes, 40 * mib, false}, // There is almost no new garbage.
	} {
		now = now.Add(step.after)
		if _, got := h.sample(now, step.allocated, step.alive); got != step.want {
			t.Errorf("step %d: release = %v, want %v", i, got, step.want)
		}
	}
}

func TestOnlyASmallBusyHeapGetsHeadroom(t *testing.T) {
	var h heapHistory
	now, total := time.Unix(0, 0), uint64(0)
	for i, step := range []struct {
		after                 time.Duration
		allocated, live, want uint64
	}{
		{time.Second, busyBytes - 1, 32 << 20, 100},
		{time.Second, busyBytes, 32 << 20, 400},
		{time.Second, busyBytes, 0, maxGOGC},
		{time.Second, busyBytes, largeHeap, 100},
		{time.Second, busyBytes, 1 << 30, minGOGC},
		{time.Second, 0, 32 << 20, 400},
		{busyFor, 0, 32 << 20, 100},
	} {
		now, total = now.Add(step.after), total+step.allocated
		if got, _ := h.sample(now, total, step.live); got != step.want {
			t.Errorf("step %d: GOGC is %d, want %d", i, got, step.want)
		}
	}
}

func TestOnlyALargeHeapWithLittleGarbageIsLeftAlone(t *testing.T) {
	for name, test := range map[string]struct {
		rate, live, used uint64
		want             bool
	}{
		"idle":    {0, 500 << 20, 520 << 20, true},
		"scraped": {50 << 20, 500 << 20, 570 << 20, true},
		"busy":    {200 << 20, 500 << 20, 520 << 20, false},
		"garbage": {0, 500 << 20, 700 << 20, false},
		"small":   {0, 50 << 20, 50 << 20, false},
	} {
		var h heapHistory
		h.sample(time.Now(), test.rate, test.live)
		if got := h.needsNoCollection(test.live, test.used); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}

func TestALargeHeapIsReleasedLessOften(t *testing.T) {
	const live = 3 * releaseStep
	var h heapHistory
	for minute, want := range []bool{true, false, false, true} {
		now, allocated := time.Unix(60*int64(minute), 0), uint64(minute+1)*live
		h.sample(now, allocated, live)
		if _, got := h.sample(now.Add(time.Second), allocated, live); got != want {
			t.Errorf("after a burst in minute %d: released %t, want %t", minute, got, want)
		}
	}
}
