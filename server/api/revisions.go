package api

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/lasting"
)

// ListRevisions returns a pool's history. A revision is the stored record of one generation (numbered version) of the pool's spec.
func (s *rolloutService) ListRevisions(ctx context.Context, req *provisionrv1.ListRevisionsRequest) (*provisionrv1.ListRevisionsResponse, error) {
	snapshot, p, err := s.readActivePool(ctx, req.Consistency, req.Pool, 0)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListRevisionsResponse{Revisions: why.Revisions(snapshot, p), Version: snapshot.Version()}, nil
}

func (s *rolloutService) DiffRevisions(ctx context.Context, req *provisionrv1.DiffRevisionsRequest) (*provisionrv1.DiffRevisionsResponse, error) {
	snapshot, p, err := s.readActivePool(ctx, req.Consistency, req.Pool, 0)
	if err != nil {
		return nil, err
	}
	all := snapshot.RevisionsOf(p)
	to := len(all) - 1
	if req.To != 0 {
		if to, err = revisionIndex(all, req.To); err != nil {
			return nil, err
		}
	}
	from := to - 1
	if req.From != 0 {
		from, err = revisionIndex(all, req.From)
	} else if from < 0 {
		err = errs.New(errs.NotFound, "cannot compare generation %d of pool %s: no earlier generation is stored", all[to].GetGeneration(), req.Pool).
			WithHint("`provisionr rollout history %s` lists the stored generations", req.Pool)
	}
	if err != nil {
		return nil, err
	}
	return &provisionrv1.DiffRevisionsResponse{
		From: all[from].GetGeneration(), To: all[to].GetGeneration(), Fields: plan.Between(snapshot, all[from], all[to]), Version: snapshot.Version(),
	}, nil
}

// revisionIndex returns the index of a generation in a pool's stored revisions.
func revisionIndex(all []*provisionrv1.Revision, generation uint64) (int, error) {
	i := slices.IndexFunc(all, func(r *provisionrv1.Revision) bool { return r.GetGeneration() == generation })
	if i < 0 {
		return 0, errs.New(errs.NotFound, "cannot find generation %d of pool %s: it is not stored, and the current is %d",
			generation, all[0].GetPool(), all[len(all)-1].GetGeneration()).
			WithHint("`provisionr rollout history %s` lists the stored generations", all[0].GetPool())
	}
	return i, nil
}

// UndoRollout rolls a pool back by applying an earlier spec as if it were a new manifest. A dry run only returns the plan.
func (s *rolloutService) UndoRollout(ctx context.Context, req *provisionrv1.UndoRolloutRequest) (*provisionrv1.UndoRolloutResponse, error) {
	snapshot, p, err := s.readActivePool(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER, req.Pool, req.Generation)
	if err != nil {
		// A retry fails the generation check, because its first attempt created the next generation. Return that attempt's result.
		if first, _ := call.FirstResult(ctx, s.State.Read(), req.RequestId); first != nil && req.Fingerprint != "" && req.Generation != 0 {
			return &provisionrv1.UndoRolloutResponse{To: req.To, Generation: req.Generation + 1, Version: first}, nil
		}
		return nil, err
	}
	to, err := undoTarget(snapshot, p, req.To)
	if err != nil {
		return nil, err
	}
	objects := poolWithSpec(p, state.Reverted(p.GetSpec(), to.GetSpec()))
	if err := call.PrepareObjects(ctx, objects); err != nil {
		return nil, errs.New(errs.Invalid, "cannot go back to generation %d of pool %s: %w", to.GetGeneration(), req.Pool, err)
	}
	manifests := &manifestService{base: s.base}
	resp := &provisionrv1.UndoRolloutResponse{To: to.GetGeneration(), Generation: p.GetMetadata().GetGeneration()}
	undo := &provisionrv1.Undo{To: to.GetGeneration(), Reason: recordedReason(ctx, "")}
	if req.DryRun {
		planned, err := manifests.planForDisplay(ctx, snapshot, plan.Request{Apply: objects, Undo: undo})
		if err != nil {
			return nil, err
		}
		resp.Change, resp.Version, resp.Fingerprint = planned.Changes[0], planned.Version, planned.Fingerprint
	} else {
		applied, err := manifests.apply(ctx, req, plan.Request{Apply: objects, Undo: undo})
		if err != nil {
			return nil, err
		}
		resp.Change, resp.Version = applied.Changes[0], applied.Version
		resp.Generation = resp.Change.GetGeneration()
	}
	resp.Change.Warnings = slices.Concat(lasting.SecretsOfLeavers(snapshot, to, time.Now()), plan.NotUndone(snapshot, p, to), resp.Change.Warnings)
	return resp, nil
}

// poolWithSpec returns the objects to apply to give p the spec wanted while keeping its size. It modifies and retains wanted.
func poolWithSpec(p *provisionrv1.Pool, wanted *provisionrv1.PoolSpec) []*provisionrv1.Object {
	wanted.Size, wanted.KeepSize = 0, true
	m := p.GetMetadata()
	return []*provisionrv1.Object{state.ObjectOf(&provisionrv1.Pool{
		ApiVersion: p.GetApiVersion(), Kind: p.GetKind(), Spec: wanted,
		Metadata: &provisionrv1.Metadata{Name: m.GetName(), Labels: m.GetLabels(), Annotations: m.GetAnnotations()},
	})}
}

// undoTarget returns the revision to go back to: the named one, or else [state.Snapshot.UndoTarget].
func undoTarget(snapshot *state.Snapshot, p *provisionrv1.Pool, to uint64) (*provisionrv1.Revision, error) {
	pool, generation := p.GetMetadata().GetName(), p.GetMetadata().GetGeneration()
	target := snapshot.UndoTarget(p)
	if to != 0 {
		all := snapshot.RevisionsOf(p)
		i, err := revisionIndex(all, to)
		if err != nil {
			return nil, err
		}
		target = all[i]
	}
	current := snapshot.CurrentRevision(p)
	differs := func(r *provisionrv1.Revision) bool { return snapshot.Differs(current, r) }
	switch {
	case generation == 1:
		return nil, errs.New(errs.Conflict, "there is nothing to undo: pool %s has not changed since it was created", pool)
	case !slices.ContainsFunc(snapshot.RevisionsOf(p), differs):
		return nil, errs.New(errs.Conflict, "there is nothing to undo: %s, and the history of pool %s has no other change", undoLeavesAlone, pool).
			WithHint(changeDirectlyHint, pool)
	case target == nil:
		return nil, errs.New(errs.Conflict, "cannot roll pool %s back: each earlier configuration was undone or never worked on all machines", pool).
			WithHint("choose a generation with --to; `provisionr rollout history %s` lists them", pool)
	case !differs(target):
		return nil, nothingToUndo(pool, current, target)
	}
	return target, nil
}

const (
	// undoLeavesAlone names the main settings that [state.Reverted] keeps.
	undoLeavesAlone    = "an undo leaves size, protection, lifetimes, scaling, jobs and baking alone"
	changeDirectlyHint = "change those with `provisionr scale %[1]s SIZE`, `provisionr unprotect %[1]s` or `provisionr edit pool %[1]s`"
)

// nothingToUndo explains why going back to a revision would not change the pool.
func nothingToUndo(pool string, current, target *provisionrv1.Revision) error {
	same := fmt.Sprintf("pool %s already has the configuration of generation %d", pool, target.GetGeneration())
	if !proto.Equal(current.GetSpec(), target.GetSpec()) {
		return errs.New(errs.Conflict, "there is nothing to undo: %s, and otherwise %s", undoLeavesAlone, same).WithHint(changeDirectlyHint, pool)
	}
	err := errs.New(errs.Conflict, "there is nothing to undo: %s", same)
	if !target.GetProven() {
		return err
	}
	return err.WithHint("`provisionr rollout status %s` shows its progress; use --to for an older generation", pool)
}
