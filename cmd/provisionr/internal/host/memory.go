package host

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"

	"github.com/provisionr/provisionr/server"
)

// The server tunes the garbage collector in four ways:
//
//   - While it allocates fast, a small heap gets a higher GOGC, because it would otherwise be collected dozens of times a second.
//
//   - A large heap, which is mostly idle connections, gets a lower GOGC than the default.
//
//   - When the server becomes quiet, it returns the garbage of a start, a restore or a burst to the system. That can be several times
//     the live heap, and the runtime would keep it.
//
//   - For a large heap with little garbage, it turns off the runtime's forced collection every two minutes, which takes seconds.
const (
	// quietBytes and busyBytes are allocations per second.
	quietBytes, busyBytes = 512 << 10, 16 << 20
	// For busyFor after a busy second, the heap may grow by busyHeadroom bytes between collections. maxGOGC bounds the excess when
	// the live heap grows between two samples.
	busyFor, busyHeadroom, maxGOGC = 10 * time.Second, 128 << 20, 500
	// A heap of more than largeHeap bytes may grow by that many, and at least by minGOGC percent.
	largeHeap, minGOGC = 256 << 20, 50
	// Memory is returned after at least minGarbage bytes were allocated, and at most once per releaseInterval. That takes a whole
	// collection, so the interval is multiplied by the live heap's size in units of releaseStep.
	minGarbage, releaseInterval, releaseStep = 16 << 20, time.Minute, 64 << 20
	// A large heap is left alone while it has less than idleGarbage bytes of garbage. That is less than it may grow in any case.
	idleGarbage = largeHeap * 3 / 4
	// collectorOff is a GOGC of -1, as the runtime's metrics show it.
	collectorOff = math.MaxUint64
)

// By default, gRPC takes a buffer of 1 MiB for any message above 32 KiB. Thousands of agents may be sent one at the same time.
func init() {
	pool, _ := mem.NewBinaryTieredBufferPool(8, 12, 14, 15, 16, 17, 18, 19, 20) // These powers of two are valid.
	experimental.SetDefaultBufferPool(pool)
}

// serve runs a server until ctx ends.
func serve(ctx context.Context, c server.Config) error {
	if err := removeSimulated(c.DataDir); err != nil {
		c.Logger.Warn("cannot remove the files of earlier simulated machines", "error", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	group.Go(func() { tuneMemory(ctx) })
	return server.Run(ctx, c)
}

// tuneMemory samples the heap once a second until ctx ends. It respects a GOGC in the environment.
func tuneMemory(ctx context.Context) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/gogc:percent"}, {Name: "/memory/classes/heap/objects:bytes"},
	}
	var history heapHistory
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return
		case now := <-tick:
			metrics.Read(samples)
			allocated, live := samples[0].Value.Uint64(), samples[1].Value.Uint64()
			currentPercent, used := samples[2].Value.Uint64(), samples[3].Value.Uint64()
			percent, release := history.sample(now, allocated, live)
			if history.needsNoCollection(live, used) {
				percent = collectorOff
			}
			if percent != currentPercent && os.Getenv("GOGC") == "" {
				debug.SetGCPercent(int(percent))
			}
			if release {
				debug.FreeOSMemory()
			}
		}
	}
}

// heapHistory has the allocation total at the last sample and at the last release of memory.
type heapHistory struct {
	atSample, atRelease uint64
	busy, nextRelease   time.Time
	// rate is the bytes allocated between the last two samples.
	rate uint64
}

// needsNoCollection reports whether the collector can be off until the next sample. used counts live bytes and garbage.
// A short burst, such as a scrape of the metrics, must not turn it on, because the runtime would at once make the collection that it missed.
func (h *heapHistory) needsNoCollection(live, used uint64) bool {
	return live > largeHeap && used+h.rate < live+idleGarbage
}

// sample takes the bytes allocated since the start and those that are live. It returns the GOGC to use, and whether to release memory.
func (h *heapHistory) sample(now time.Time, allocated, live uint64) (percent uint64, release bool) {
	h.rate = allocated - h.atSample
	h.atSample = allocated
	percent = min(max(100*largeHeap/max(live, 1), minGOGC), 100)
	if h.rate >= busyBytes {
		h.busy = now
	}
	if now.Sub(h.busy) < busyFor {
		percent = min(max(percent, 100*busyHeadroom/max(live, 1)), maxGOGC)
	}
	isQuiet := h.rate <= quietBytes
	hasEnoughGarbage := allocated-h.atRelease >= max(minGarbage, live)
	release = isQuiet && hasEnoughGarbage && !now.Before(h.nextRelease)
	if release {
		h.atRelease = allocated
		h.nextRelease = now.Add(releaseInterval * time.Duration(max(1, live/releaseStep)))
	}
	return percent, release
}
