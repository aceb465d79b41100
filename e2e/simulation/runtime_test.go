//go:build simulation

package simulation

import (
	"math/rand/v2"
	"runtime"
	"syscall"
	"testing"
	"time"
	_ "unsafe" // for go:linkname
)

// bubbleRandom is the state of the generator behind all random choices of the Go runtime. The simulation is built with a patched
// runtime (tools/simulate/overlay) that exposes it, so that one seed determines a whole run.
//
//go:linkname bubbleRandom runtime.bubbleRandom
var bubbleRandom uint64

// simulatedSync replaces fsync and fdatasync.
//
//go:linkname simulatedSync syscall.simulatedSync
var simulatedSync func(fd uintptr) syscall.Errno

// messagesPerCollection trades memory against CPU time.
const messagesPerCollection = 15_000

// seedRuntime seeds the patched Go runtime, which makes goroutine scheduling deterministic. It must be the first call in the synctest
// bubble.
func seedRuntime(t *testing.T, seed uint64) {
	bubbleRandom = seed
	if _ = rand.Uint64(); bubbleRandom == seed || runtime.GOMAXPROCS(0) != 1 {
		t.Fatal("the simulation needs its own runtime: run `make simulate`")
	}
}

// collectGarbage runs the garbage collector at deterministic points, because automatic collections would reorder goroutines. Its
// interval is deliberately not round, so that it wakes while all other goroutines are blocked.
func (w *simulation) collectGarbage() {
	for last := 0; sleep(w.t.Context(), time.Second+7919*time.Nanosecond); {
		if w.net.messages-last >= messagesPerCollection {
			random := bubbleRandom
			runtime.GC()
			bubbleRandom, last = random, w.net.messages
		}
	}
}
