package api

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const maxApplyWait = time.Hour

// applyAndWait applies a request, then waits until its pools are ready. The call counts as a watch.
func (s *manifestService) applyAndWait(ctx context.Context, req *provisionrv1.ApplyRequest) (*provisionrv1.ApplyResponse, error) {
	wait, err := bounded("wait", req.Wait, maxApplyWait, maxApplyWait)
	if err != nil {
		return nil, err
	}
	leave, err := s.enterWatch(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	resp, err := s.apply(ctx, req, nil)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for _, c := range resp.Changes {
		if c.GetGeneration() == 0 {
			continue
		}
		machines, err := s.awaitPool(ctx, c.GetName(), c.GetGeneration())
		if err != nil {
			return nil, err
		}
		resp.Machines = append(resp.Machines, machines...)
	}
	return resp, nil
}

// generationOf returns the newest generation that has the spec of an applied pool. That need not be the current one: the request may be a
// repetition, or have been overtaken already.
func generationOf(s *state.Snapshot, applied *provisionrv1.Pool) uint64 {
	name := applied.GetMetadata().GetName()
	for _, r := range slices.Backward(slices.Collect(s.Revisions(name))) {
		if state.SameForMachines(r.GetSpec(), applied.GetSpec()) {
			return r.GetGeneration()
		}
	}
	return s.Pool(name).GetMetadata().GetGeneration()
}

// awaitPool returns a pool's proven machines, by slot, once the pool is ready with a generation.
func (b *base) awaitPool(ctx context.Context, name string, generation uint64) ([]*provisionrv1.Machine, error) {
	for {
		changed := b.State.Watch(b.pools.tables...)
		snapshot := b.State.Read()
		pool := snapshot.Pool(name)
		if pool == nil || pool.GetMetadata().GetDeleted() != nil {
			return nil, errs.New(errs.Conflict, "pool %s was applied, but then deleted", name)
		}
		obstacle, final := b.statuses.Await(snapshot, pool, generation)
		if obstacle == "" {
			return provenMachines(poolview.Of(snapshot, pool), pool), nil
		}
		kind, hint := errs.Conflict, ""
		if !final {
			switch err := next(ctx, changed); {
			case err == nil:
				continue
			case errors.Is(err, context.DeadlineExceeded):
				kind = errs.Timeout
			default:
				kind = errs.Unavailable // This server is stopping, or the caller has left.
			}
			hint = "; repeat the request to wait again"
		}
		return nil, errs.New(kind, "pool %s was applied, but is not ready: %s", name, obstacle).
			WithHint("see `provisionr rollout status %s`%s", name, hint)
	}
}

func provenMachines(view *poolview.Pool, pool *provisionrv1.Pool) (machines []*provisionrv1.Machine) {
	for slot := range view.Slots() {
		if slot.UpToDate && state.Stays(pool, slot.Index) {
			machines = append(machines, slot.Holder)
		}
	}
	return machines
}
