package api

import (
	"context"
	"errors"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const maxApplyWait = time.Hour

// applyAndWait applies a request, then waits until its pools are ready. The call counts as a watch.
func (s *manifestService) applyAndWait(ctx context.Context, req *provisionrv1.ApplyRequest) (*provisionrv1.ApplyResponse, error) {
	wait, err := bounded("wait", req.Wait, maxApplyWait, maxApplyWait)
	if err != nil {
		return nil, err
	}
	leave, err := s.enterWatch()
	if err != nil {
		return nil, err
	}
	defer leave()
	now := state.ShallowCopy(req)
	now.Wait = nil
	resp, err := s.Apply(ctx, now)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for _, o := range req.Objects {
		if o.GetPool() == nil {
			continue
		}
		machines, err := s.awaitPool(ctx, spec.Name(o))
		if err != nil {
			return nil, err
		}
		resp.Machines = append(resp.Machines, machines...)
	}
	return resp, nil
}

// awaitPool returns a pool's proven machines, by slot, once the pool is ready.
func (b *base) awaitPool(ctx context.Context, name string) ([]*provisionrv1.Machine, error) {
	for {
		changed := b.State.Watch(b.pools.tables...)
		snapshot := b.State.Read()
		pool := snapshot.Pool(name)
		if pool == nil || pool.GetMetadata().GetDeleted() != nil {
			return nil, errs.New(errs.Conflict, "pool %s was applied, but then deleted", name)
		}
		status := state.PoolStatus(snapshot, pool)
		if status.GetState() == state.PoolReady {
			return provenHolders(snapshot, pool), nil
		}
		kind := errs.Conflict
		if pool.GetRollout().GetHalted() == "" {
			switch err := next(ctx, changed); {
			case err == nil:
				continue
			case errors.Is(err, context.DeadlineExceeded):
				kind = errs.Timeout
			default:
				kind = errs.Unavailable // This server is stopping, or the caller has left.
			}
		}
		return nil, errs.New(kind, "pool %s was applied, but is not ready: %s", name, status.GetMessage()).
			WithHint("see `provisionr rollout status %s`; repeat the request to wait again", name)
	}
}

func provenHolders(snapshot *state.Snapshot, pool *provisionrv1.Pool) (machines []*provisionrv1.Machine) {
	for slot := range snapshot.SlotsOf(pool.GetMetadata().GetName()) {
		if m := snapshot.Machine(slot.GetHolder()); state.Stays(pool, slot.GetIndex()) && state.Proven(snapshot, pool, m) {
			machines = append(machines, m)
		}
	}
	return machines
}
