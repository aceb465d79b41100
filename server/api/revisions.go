package api

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// revisions returns a pool's stored revisions, oldest first. It includes the current one even if the pool predates revisions.
func revisions(snapshot *state.Snapshot, p *provisionrv1.Pool) []*provisionrv1.Revision {
	all := slices.Collect(snapshot.Revisions(p.GetMetadata().GetName()))
	generation := p.GetMetadata().GetGeneration()
	if len(all) == 0 || all[len(all)-1].GetGeneration() != generation {
		all = append(all, &provisionrv1.Revision{
			Pool: p.GetMetadata().GetName(), Generation: generation, Spec: p.GetSpec(), At: p.GetRollout().GetSince(),
		})
	}
	return all
}

func (s *rolloutService) ListRevisions(ctx context.Context, req *provisionrv1.ListRevisionsRequest) (*provisionrv1.ListRevisionsResponse, error) {
	snapshot, p, err := s.pool(ctx, req.Consistency, req.Pool, 0)
	if err != nil {
		return nil, err
	}
	have := map[uint64]uint32{}
	for m := range snapshot.MachinesOf(req.Pool) {
		if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE {
			have[state.Wanted(p, m)]++
		}
	}
	resp := &provisionrv1.ListRevisionsResponse{Version: snapshot.Version()}
	all := revisions(snapshot, p)
	for i, r := range all {
		info := &provisionrv1.RevisionInfo{
			Generation: r.GetGeneration(), At: r.GetAt(), Caller: r.GetCaller(), Proven: r.GetProven(), Machines: have[r.GetGeneration()],
			Undo: r.GetUndo(),
		}
		if i > 0 {
			info.Changes = topLevelFields(fieldsBetween(all[i-1], r))
		}
		for _, earlier := range slices.Backward(all[:i]) {
			if equalExceptSize(earlier.GetSpec(), r.GetSpec()) {
				info.As = earlier.GetGeneration()
				break
			}
		}
		resp.Revisions = append(resp.Revisions, info)
	}
	slices.Reverse(resp.Revisions)
	return resp, nil
}

// equalExceptSize reports whether two specs differ only in size.
func equalExceptSize(a, b *provisionrv1.PoolSpec) bool {
	return proto.Equal(withSize(a, 0), withSize(b, 0))
}

func fieldsBetween(from, to *provisionrv1.Revision) []*provisionrv1.FieldChange {
	as := func(r *provisionrv1.Revision) *provisionrv1.Object {
		return object(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: r.GetPool()}, Spec: r.GetSpec()})
	}
	return spec.Diff(as(from), as(to))
}

// topLevelFields returns the top-level spec fields that changed, such as "files" for spec.files[/etc/motd].content.
func topLevelFields(fields []*provisionrv1.FieldChange) []string {
	var out []string
	for _, f := range fields {
		name := strings.TrimPrefix(f.GetPath(), "spec.")
		if end := strings.IndexAny(name, ".["); end > 0 {
			name = name[:end]
		}
		if !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}

func (s *rolloutService) DiffRevisions(ctx context.Context, req *provisionrv1.DiffRevisionsRequest) (*provisionrv1.DiffRevisionsResponse, error) {
	snapshot, p, err := s.pool(ctx, req.Consistency, req.Pool, 0)
	if err != nil {
		return nil, err
	}
	all := revisions(snapshot, p)
	to := len(all) - 1
	if req.To != 0 {
		if to, err = revisionAt(all, req.To); err != nil {
			return nil, err
		}
	}
	from := to - 1
	if req.From != 0 {
		from, err = revisionAt(all, req.From)
	} else if from < 0 {
		err = errs.New(errs.NotFound, "cannot compare generation %d of pool %s: no earlier generation is stored", all[to].GetGeneration(), req.Pool).
			WithHint("`provisionr rollout history %s` lists the stored generations", req.Pool)
	}
	if err != nil {
		return nil, err
	}
	return &provisionrv1.DiffRevisionsResponse{
		From: all[from].GetGeneration(), To: all[to].GetGeneration(), Fields: fieldsBetween(all[from], all[to]), Version: snapshot.Version(),
	}, nil
}

// revisionAt finds a generation among those that are kept.
func revisionAt(all []*provisionrv1.Revision, generation uint64) (int, error) {
	i := slices.IndexFunc(all, func(r *provisionrv1.Revision) bool { return r.GetGeneration() == generation })
	if i < 0 {
		return 0, errs.New(errs.NotFound, "cannot find generation %d of pool %s: it is not stored, and the current is %d",
			generation, all[0].GetPool(), all[len(all)-1].GetGeneration()).
			WithHint("`provisionr rollout history %s` lists the stored generations", all[0].GetPool())
	}
	return i, nil
}

// UndoRollout plans or applies an earlier spec like a manifest.
func (s *rolloutService) UndoRollout(ctx context.Context, req *provisionrv1.UndoRolloutRequest) (*provisionrv1.UndoRolloutResponse, error) {
	snapshot, p, err := s.pool(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER, req.Pool, req.Generation)
	if err != nil {
		return nil, err
	}
	to, err := undoTarget(revisions(snapshot, p), req.To)
	if err != nil {
		return nil, err
	}
	wanted := state.Reverted(p.GetSpec(), to.GetSpec())
	wanted.Size, wanted.KeepSize = 0, true
	m := p.GetMetadata()
	objects := []*provisionrv1.Object{object(&provisionrv1.Pool{
		ApiVersion: p.GetApiVersion(), Kind: p.GetKind(), Spec: wanted,
		Metadata: &provisionrv1.Metadata{Name: m.GetName(), Labels: m.GetLabels(), Annotations: m.GetAnnotations()},
	})}
	if err := prepare(ctx, objects); err != nil {
		return nil, errs.New(errs.Invalid, "cannot go back to generation %d of pool %s: %w", to.GetGeneration(), req.Pool, err)
	}
	manifests := &manifestService{base: s.base}
	resp := &provisionrv1.UndoRolloutResponse{To: to.GetGeneration(), Generation: m.GetGeneration()}
	if req.DryRun {
		plan, err := manifests.Plan(ctx, &provisionrv1.PlanRequest{Objects: objects})
		if err != nil {
			return nil, err
		}
		resp.Change, resp.Version = plan.Changes[0], plan.Version
		return resp, nil
	}
	undo := &provisionrv1.Undo{To: to.GetGeneration(), Reason: recordedReason(ctx, "")}
	applied, err := manifests.apply(ctx, &provisionrv1.ApplyRequest{Objects: objects, RequestId: req.RequestId}, undo)
	if err != nil {
		return nil, err
	}
	resp.Change, resp.Version = applied.Changes[0], applied.Version
	resp.Generation = resp.Change.GetGeneration()
	return resp, nil
}

// undoTarget returns the revision to go back to: the named one, or the last proven one that differs. While an undo is still rolling out,
// repeating it does not go back further.
func undoTarget(all []*provisionrv1.Revision, to uint64) (*provisionrv1.Revision, error) {
	present := all[len(all)-1]
	pool, generation := present.GetPool(), present.GetGeneration()
	changesNothing := func(r *provisionrv1.Revision) bool {
		return proto.Equal(state.Reverted(present.GetSpec(), r.GetSpec()), present.GetSpec())
	}
	if to != 0 {
		i, err := revisionAt(all, to)
		if err != nil {
			return nil, err
		}
		if changesNothing(all[i]) {
			return nil, nothingToUndo(pool, generation, all[i])
		}
		return all[i], nil
	}
	for _, r := range slices.Backward(all[:len(all)-1]) {
		switch {
		case !r.GetProven():
		case !changesNothing(r):
			return r, nil
		case !present.GetProven():
			return nil, nothingToUndo(pool, generation, r)
		}
	}
	return nil, errs.New(errs.Conflict, "cannot undo generation %d of pool %s: no other specification was ever proven on all machines", generation, pool).
		WithHint("choose a generation with --to; `provisionr rollout history %s` lists them", pool)
}

func nothingToUndo(pool string, generation uint64, as *provisionrv1.Revision) error {
	err := errs.New(errs.Conflict, "there is nothing to undo: generation %d of pool %s has the same spec as generation %d", generation, pool, as.GetGeneration())
	if !as.GetProven() {
		return err
	}
	return err.WithHint("`provisionr rollout status %s` shows its progress; use --to for an older generation", pool)
}
