package api

import (
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// fanOut calls f for each machine, at most FanOut at a time, and waits. It re-raises a panic in the caller's goroutine, where the
// interceptors recover it.
func fanOut[M any](machines []M, f func(M)) {
	work := make(chan M)
	panics := make(chan any, len(machines))
	one := func(m M) {
		defer func() {
			if p := recover(); p != nil {
				panics <- p
			}
		}()
		f(m)
	}
	var workers sync.WaitGroup
	for range min(FanOut, len(machines)) {
		workers.Go(func() {
			for m := range work {
				one(m)
			}
		})
	}
	for _, m := range machines {
		work <- m
	}
	close(work)
	workers.Wait()
	select {
	case p := <-panics:
		panic(p)
	default:
	}
}

func livingOf(snapshot *state.Snapshot, pool string) []*provisionrv1.Machine {
	var machines []*provisionrv1.Machine
	for m := range snapshot.MachinesOf(pool) {
		if state.Living(m) {
			machines = append(machines, m)
		}
	}
	return machines
}

// bounded reads a duration of a request: unset or zero gives the default.
func bounded(field string, d *durationpb.Duration, unset, most time.Duration) (time.Duration, error) {
	if d == nil {
		return unset, nil
	}
	v := d.AsDuration()
	if err := d.CheckValid(); err != nil || v < 0 || v > most {
		return 0, errs.New(errs.Invalid, "cannot accept %s: it must be between 0s and %s", field, most)
	}
	if v == 0 {
		return unset, nil
	}
	return v, nil
}
