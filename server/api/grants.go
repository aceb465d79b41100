package api

import (
	"context"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/access/grant"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/workflow"
)

// checkWithinGrants restricts callers who are operators only through grants, which give a role on specific pools rather than on the
// whole cluster. It returns an error if an object would give such a caller access to anything outside those pools.
func checkWithinGrants(ctx context.Context, snapshot *state.Snapshot, objects []*provisionrv1.Object) error {
	session := auth.FromContext(ctx)
	if session.RoleOn("") >= provisionrv1.Role_ROLE_OPERATOR {
		return nil
	}
	for _, o := range objects {
		if w := o.GetWorkflow(); w != nil {
			if err := workflow.Confine(snapshot, session.Rights(), w); err != nil {
				return err
			}
		} else if err := grant.Check(snapshot, session.Rights(), o.GetPool()); err != nil {
			return err
		}
	}
	return nil
}

// checkMaxMachines refuses a request that grows a pool beyond the maxMachines of the caller's grant.
func checkMaxMachines(ctx context.Context, snapshot *state.Snapshot, r plan.Request) error {
	rights := auth.FromContext(ctx).Rights()
	if r.Scale != nil {
		return rights.CheckGrowth(r.Scale.Name, snapshot.Pool(r.Scale.Name).GetSpec().GetSize(), r.Scale.Size)
	}
	for _, o := range r.Apply {
		if err := grant.CheckCeiling(snapshot, rights, o.GetPool()); err != nil {
			return err
		}
	}
	return nil
}

// checkScale is checkMaxMachines for a resize. It queries the leader for the current size only if the new size is above the limit.
func (b *base) checkScale(ctx context.Context, scale *raftlogv1.ScalePool) error {
	if auth.FromContext(ctx).Rights().CheckGrowth(scale.Name, 0, scale.Size) == nil {
		return nil
	}
	snapshot, err := b.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return err
	}
	return checkMaxMachines(ctx, snapshot, plan.Request{Scale: scale})
}
