package api

import (
	"context"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
)

// planDeletions describes each deletion as if it were the only one. Their fingerprints hold if they are made in this order.
func (s *manifestService) planDeletions(ctx context.Context, snapshot *state.Snapshot, deletions []*provisionrv1.Deletion) (*provisionrv1.PlanResponse, error) {
	resp := planAt(snapshot)
	gone := map[string]bool{}
	for _, d := range deletions {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		p, err := plan.Make(ctx, s.request(ctx, snapshot, plan.Request{Delete: d, Ask: s.planProviderDeletion}))
		if err != nil {
			return nil, err
		}
		c := p.Changes[0]
		if p.Refused != nil {
			c.Errors = []string{withHint(p.Refused)}
		}
		p.Losses = slices.DeleteFunc(p.Losses, func(loss plan.Loss) bool { return gone[loss.Pool] })
		c.Fingerprint = p.Fingerprint()
		resp.Changes = append(resp.Changes, c)
		if d.Kind == "Pool" {
			gone[d.Name] = true
		}
	}
	return resp, nil
}
