package api

import (
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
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
