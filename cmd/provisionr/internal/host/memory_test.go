package host

import (
	"testing"
	"time"
)

// heapHistory.sample decides when the server returns memory to the OS: only when it is quiet, has enough garbage, and has not done so
// recently. Each row has the time since the previous row, the total bytes allocated, the live heap, and whether to release.
func TestMemoryIsReleasedAfterABurst(t *testing.T) {
	const mib = 1 << 20
	var h heapHistory
	now := time.Unix(0, 0)
	for i, step := range []struct {
		after            time.Duration
		allocated, alive uint64
		want             bool
	}{
		{time.Second, 10 * mib, 4 * mib, false},                  // The server starts.
		{time.Second, 10 * mib, 4 * mib, false},                  // It is quiet, but has too little garbage.
		{time.Second, 100 * mib, 40 * mib, false},                // A burst is in progress.
		{time.Second, 101 * mib, 40 * mib, false},                // 1 MiB per second is not quiet yet.
		{time.Second, 101*mib + quietBytes, 40 * mib, true},      // The burst is over.
		{time.Second, 101*mib + quietBytes, 40 * mib, false},     // Nothing was allocated since the release.
		{time.Second, 300 * mib, 40 * mib, false},                // A second burst.
		{time.Second, 300 * mib, 40 * mib, false},                // The last release is too recent.
		{releaseInterval, 300 * mib, 300 * mib, false},           // Most of the heap is live.
		{time.Second, 300 * mib, 40 * mib, true},                 // Most of the heap has become garbage.
		{releaseInterval, 300*mib + quietBytes, 40 * mib, false}, // There is almost no new garbage.
	} {
		now = now.Add(step.after)
		if _, got := h.sample(now, step.allocated, step.alive); got != step.want {
			t.Errorf("step %d: release = %v, want %v", i, got, step.want)
		}
	}
}

// While the server allocates fast, a small heap gets a GOGC that lets it grow by 128 MiB between collections. want is that GOGC.
func TestOnlyASmallBusyHeapGetsHeadroom(t *testing.T) {
	var h heapHistory
	now, total := time.Unix(0, 0), uint64(0)
	for i, step := range []struct {
		after                 time.Duration
		allocated, live, want uint64
	}{
		{after: time.Second, allocated: busyBytes - 1, live: 32 << 20, want: 100}, // Not busy: the default.
		{after: time.Second, allocated: busyBytes, live: 32 << 20, want: 400},     // 128 MiB is 400% of 32 MiB.
		{after: time.Second, allocated: busyBytes, live: 0, want: maxGOGC},
		{after: time.Second, allocated: busyBytes, live: largeHeap, want: 100}, // The default leaves enough room.
		{after: time.Second, allocated: busyBytes, live: 1 << 30, want: minGOGC},
		{after: time.Second, allocated: 0, live: 32 << 20, want: 400}, // It was busy a moment ago.
		{after: busyFor, allocated: 0, live: 32 << 20, want: 100},
	} {
		now, total = now.Add(step.after), total+step.allocated
		if got, _ := h.sample(now, total, step.live); got != step.want {
			t.Errorf("step %d: GOGC is %d, want %d", i, got, step.want)
		}
	}
}

// The garbage collector may be switched off only for a large heap whose garbage (used minus live), plus another second of allocations
// at the current rate, stays below 192 MiB.
func TestOnlyALargeHeapWithLittleGarbageIsLeftAlone(t *testing.T) {
	for name, test := range map[string]struct {
		rate, live, used uint64
		want             bool
	}{
		"idle":    {rate: 0, live: 500 << 20, used: 520 << 20, want: true},
		"scraped": {rate: 50 << 20, live: 500 << 20, used: 570 << 20, want: true}, // A short burst, as from a metrics scrape.
		"busy":    {rate: 200 << 20, live: 500 << 20, used: 520 << 20, want: false},
		"garbage": {rate: 0, live: 500 << 20, used: 700 << 20, want: false},
		"small":   {rate: 0, live: 50 << 20, used: 50 << 20, want: false},
	} {
		var h heapHistory
		h.sample(time.Now(), test.rate, test.live)
		if got := h.needsNoCollection(test.live, test.used); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}

// Releasing memory costs a full collection, so a heap of three times releaseStep is released only every third minute.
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
