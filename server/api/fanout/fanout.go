package fanout

import (
	"golang.org/x/sync/errgroup"
)

// Limit bounds how many machines one call works on at a time.
const Limit = 32

// Each calls f for each machine, at most Limit at a time, and waits.
func Each[M any](machines []M, f func(M)) { EachBy(Limit, machines, f) }

// EachBy is Each with another limit. It re-raises a panic in the caller's goroutine, where the interceptors recover it.
func EachBy[M any](limit int, machines []M, f func(M)) {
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
