//go:build linux

package main

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// probes are the outcomes of repeated requests.
type probes struct {
	latencies []time.Duration
	failures  int
}

// probing runs work while it measures the latency of GetMachine ten times a second. The calls are concurrent, because a long stall
// would otherwise affect only one sample.
func (f *fleet) probing(ctx context.Context, work func(context.Context) error) (p probes, err error) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	call := func() {
		began := time.Now()
		_, err := f.server.api.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: slot{0, 1}.String()})
		mu.Lock()
		defer mu.Unlock()
		p.latencies = append(p.latencies, time.Since(began))
		// A slot may be empty for a while, and that answer takes the same path.
		if err != nil && status.Code(err) != codes.NotFound {
			p.failures++
		}
	}
	done := make(chan struct{})
	calls.Go(func() {
		for tick := time.Tick(pollAtLeast); ; {
			calls.Go(call)
			select {
			case <-tick:
			case <-done:
				return
			}
		}
	})
	err = work(ctx)
	close(done)
	calls.Wait()
	return p, err
}

// p99 is in milliseconds, and NaN if nothing was measured.
func (p probes) p99() float64 {
	if len(p.latencies) == 0 {
		return math.NaN()
	}
	return milliseconds(slices.Sorted(slices.Values(p.latencies))[len(p.latencies)*99/100])
}

func (f *fleet) printProbes(name string, p probes) {
	f.print(name+"_api_p99", p.p99(), "ms", 250)
	if p.failures > 0 {
		f.print(name+"_api_failures", float64(p.failures), "calls", 0)
	}
}
