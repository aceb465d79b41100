//go:build linux

package main

import (
	"context"
	"runtime/metrics"
	"time"
)

// maxRunnable is how many goroutines may wait for the processor when an agent begins more work.
const maxRunnable = 8

// processor throttles the simulated agents that share one single-threaded process. An agent calls await before expensive work. If a
// thousand agents applied a change at once, they would answer the server's keepalives too late and be disconnected, which does not
// happen to real agents on separate machines. The channel has capacity 1 and serves as a cancellable mutex.
type processor chan struct{}

// await returns when the thread has little else to do, or when ctx ends.
func (p processor) await(ctx context.Context) error {
	select {
	case p <- struct{}{}:
		defer func() { <-p }()
	case <-ctx.Done():
		return ctx.Err()
	}
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for {
		// Sleep first, so that the goroutines of the previous caller become runnable and are counted.
		if err := sleep(ctx, time.Millisecond); err != nil {
			return err
		}
		if metrics.Read(runnable); runnable[0].Value.Uint64() <= maxRunnable {
			return nil
		}
	}
}
