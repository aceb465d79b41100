//go:build linux

package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// The agent is considered busy after busyAfter garbage collections without a pause of calmAfter between them.
	busyAfter = 4
	calmAfter = 2 * time.Second
	// busyGarbage is how many bytes a busy agent may allocate between two collections, even if its heap is small.
	busyGarbage = 16 << 20
)

// limitMemory adapts the collector after every collection, for as long as the process runs. The settings that keep an idle agent small
// would keep the collector running all the time during a large job, such as fetching packages or resolving a package lock.
func limitMemory() {
	collected := make(chan struct{}, 1)
	signalCollections(collected)
	for inARow := 0; ; {
		busy := inARow >= busyAfter
		tuneCollector(busy)
		var calm <-chan time.Time
		if inARow > 0 {
			calm = time.After(calmAfter)
		}
		select {
		case <-collected:
			inARow++
		case <-calm:
			if inARow = 0; busy {
				debug.FreeOSMemory()
			}
		}
	}
}

// tuneCollector sets the runtime's soft limit to memoryLimit, or to four times the live heap if that is more. A busy agent gets more room.
func tuneCollector(busy bool) {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	live := int64(sample[0].Value.Uint64())
	limit, percent := max(memoryLimit, 4*live), int64(gcPercent)
	if busy {
		const smallestHeap = 4 << 20 // The runtime applies the percentage to at least this size.
		limit += busyGarbage
		percent = max(percent, 100*busyGarbage/max(live, smallestHeap))
	}
	debug.SetMemoryLimit(limit)
	debug.SetGCPercent(int(percent))
}

// signalCollections signals a channel after every collection, unless a signal is pending.
func signalCollections(collected chan<- struct{}) {
	// Nothing refers to this object, so the next collection runs its cleanup. A smaller one might share its memory with live objects.
	runtime.AddCleanup(new([32]byte), func(struct{}) {
		signalCollections(collected)
		select {
		case collected <- struct{}{}:
		default:
		}
	}, struct{}{})
}
