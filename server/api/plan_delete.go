package api

import (
	"context"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
)

// tableOf maps the kinds of manifests to their names in the command that deletes.
var tableOf = map[string]string{
	"Pool": "pools", "Zone": "zones", "Network": "networks", "Provider": "providers", "User": "users", "Vpn": "vpns",
	"VpnPeer": "vpn-peers", "Workflow": "workflows",
}

// planDeletions describes each deletion as if it were the only one.
func (s *manifestService) planDeletions(ctx context.Context, snapshot *state.Snapshot, deletions []*provisionrv1.Deletion) (*provisionrv1.PlanResponse, error) {
	resp := &provisionrv1.PlanResponse{Version: snapshot.Version()}
	for _, d := range deletions {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if tableOf[d.Kind] == "" {
			return nil, errs.New(errs.Invalid, "cannot plan the deletion of a %q", text.Head(d.Kind, 63)).WithHint("spell the kind as in a manifest, such as Pool")
		}
		o := snapshot.Object(d.Kind, d.Name)
		if o == nil {
			return nil, notFound(d.Kind, d.Name)
		}
		c := &provisionrv1.Change{Action: plan.Delete, Kind: d.Kind, Name: d.Name}
		resp.Changes = append(resp.Changes, c)
		after, err := s.Future(auth.CallerOf(ctx), deleteObject(tableOf[d.Kind], d.Name))
		if err != nil {
			c.Errors = []string{withHint(err)}
			continue
		}
		request(ctx, snapshot, after).Deleting(ctx, c)
		if o.GetProvider() != nil {
			s.planProviderDeletion(ctx, snapshot, c)
		}
	}
	return resp, nil
}
