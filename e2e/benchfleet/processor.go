//go:build linux

package main

import (
	"context"
	"runtime/metrics"
	"time"
)

// maxRunnable is how many goroutines may wait for the processor when an agent begins more work.
const maxRunnable = 8

// processor shares one thread among the agents of a process. If a thousand converged at once, each would answer its server's keepalive
// only after all others had run, and lose its session. A real agent has a processor of its own.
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
		// The work that the previous caller began becomes runnable meanwhile.
		if err := sleep(ctx, time.Millisecond); err != nil {
			return err
		}
		if metrics.Read(runnable); runnable[0].Value.Uint64() <= maxRunnable {
			return nil
		}
	}
}
