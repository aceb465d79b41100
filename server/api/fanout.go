package api

import (
	"golang.org/x/sync/errgroup"
)

// fanOut calls f for each machine, at most FanOut at a time, and waits.
func fanOut[M any](machines []M, f func(M)) { fanOutBy(FanOut, machines, f) }

// fanOutBy is fanOut with another limit. It re-raises a panic in the caller's goroutine, where the interceptors recover it.
func fanOutBy[M any](limit int, machines []M, f func(M)) {
	panics := make(chan any, len(machines))
	var calls errgroup.Group
	calls.SetLimit(limit)
	for _, m := range machines {
		calls.Go(func() error {
			defer func() {
				if p := recover(); p != nil {
					panics <- p
				}
			}()
			f(m)
			return nil
		})
	}
	_ = calls.Wait() // No call returns an error.
	select {
	case p := <-panics:
		panic(p)
	default:
	}
}
