package main

import (
	"runtime/metrics"
	"sync"
	"time"
)

// maxRunnable is how many goroutines may wait for the processor when an agent begins more work.
const maxRunnable = 8

// processor shares one thread among the agents of a process. If a thousand converged at once, each would answer its server's keepalive
// only after all others had run, and lose its session. A real agent has a processor of its own. The zero value is ready.
type processor struct{ queue sync.Mutex }

// await returns when the thread has little else to do.
func (p *processor) await() {
	p.queue.Lock()
	defer p.queue.Unlock()
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for {
		time.Sleep(time.Millisecond) // The work that the previous caller began becomes runnable meanwhile.
		if metrics.Read(runnable); runnable[0].Value.Uint64() <= maxRunnable {
			return
		}
	}
}
