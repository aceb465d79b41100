package api

import (
	"cmp"
	"context"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/workflow"
)

// Preview plans what a step of a run would apply, on the state that the run's earlier steps will leave.
func (a *Actor) Preview(ctx context.Context, who *provisionrv1.Caller, p workflow.Proposal) (*workflow.Preview, error) {
	ctx, err := a.as(ctx, who)
	if err != nil {
		return nil, err
	}
	s, caller, now := &manifestService{base: a.base}, auth.CallerOf(ctx), a.base.State.Read()
	if err := cmp.Or(prepare(ctx, p.Objects), mayApply(caller, p.Objects)); err != nil {
		return nil, err
	}
	before := now
	if len(p.Earlier) > 0 {
		if before, err = s.Future(caller, applyObjects(now, p.Earlier)); err != nil {
			return nil, err
		}
	}
	objects, err := admit(ctx, before, p.Objects)
	if err != nil {
		return nil, err
	}
	applied := slices.DeleteFunc(slices.Clone(p.Earlier), func(earlier *provisionrv1.Object) bool {
		return slices.ContainsFunc(objects, func(o *provisionrv1.Object) bool { return workflow.NameOf(o) == workflow.NameOf(earlier) })
	})
	applied = append(applied, objects...)
	after, err := s.Future(caller, applyObjects(before, applied))
	if err != nil {
		return nil, err
	}
	changes, err := request(ctx, before, after).Applying(ctx, objects)
	if err != nil {
		return nil, err
	}
	if p.Thorough && len(p.Earlier) == 0 { // Providers and machines can only speak of the present.
		_ = s.ask(ctx, before, after, objects, changes) // The changes carry the errors.
		s.interrupts(ctx, before, after, changes)
	}
	return &workflow.Preview{Changes: changes, Applied: applied}, nil
}
