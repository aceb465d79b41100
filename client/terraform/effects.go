package main

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/status/plantext"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// ModifyPlan shows what a change would cost. To OpenTofu an update is "in place" even if it replaces every machine.
func (r *object) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	var effects []string
	var err error
	name := nameOf(req.State.Raw)
	lost := types.StringNull()
	switch {
	case req.Plan.Raw.Equal(req.State.Raw):
		return
	case req.State.Raw.IsNull():
		c, _ := r.planConfig(ctx, req.Config.Raw) // Nothing can be lost yet, and the same run may create what is missing.
		name, effects = nameOf(req.Plan.Raw), c.GetWarnings()
	case nameOf(req.Plan.Raw) != name:
		var d deletion
		if d, err = r.planDeletion(ctx, name); err == nil {
			effects = d.change.GetLosses()
			saved, _ := json.Marshal(d) // Strings always encode.
			resp.Diagnostics.Append(resp.Private.SetKey(ctx, plannedDeletion, saved)...)
		}
	default:
		var c *provisionrv1.Change
		if c, err = r.planConfig(ctx, req.Config.Raw); err == nil {
			effects = slices.Concat(c.Errors, c.Losses, c.Machines, c.Moves, c.Effects, c.Interrupts, c.Warnings)
			// OpenTofu would refuse other machine losses itself, but without telling why they differ.
			failed(&resp.Diagnostics, "Cannot update the "+r.kind(), r.refuseLossesAfterEdit(ctx, req.State.Raw, c))
		}
		if err != nil || len(c.Errors) > 0 {
			lost = types.StringUnknown()
		} else if text := machineLossesOf(c); text != "" {
			lost = types.StringValue(text)
		}
	}
	if r.empty.GetPool() != nil && !req.Plan.Raw.IsNull() {
		resp.Diagnostics.Append(resp.Plan.SetAttribute(ctx, path.Root(machineLosses), lost)...)
	}
	if err != nil {
		// The change may depend on something that the same run creates.
		effects = []string{"They cannot be predicted: " + err.Error()}
	}
	if len(effects) > 0 {
		resp.Diagnostics.AddWarning("Effects on "+r.kind()+" "+name, strings.Join(plantext.Fold(effects), "\n"))
	}
}

func (r *object) planConfig(ctx context.Context, config tftypes.Value) (*provisionrv1.Change, error) {
	if !config.IsFullyKnown() {
		return nil, errors.New("some values are not known until apply")
	}
	o, err := r.updated(ctx, config)
	if err != nil {
		return nil, err
	}
	return r.plan(ctx, &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{o}})
}

// plan returns the lines of all the changes that a request causes, as one, with the fingerprint for the write.
func (r *object) plan(ctx context.Context, req *provisionrv1.PlanRequest) (*provisionrv1.Change, error) {
	plan, err := r.api.Manifests.Plan(ctx, req)
	all := &provisionrv1.Change{Fingerprint: plan.GetFingerprint()}
	for _, c := range plan.GetChanges() {
		proto.Merge(all, c)
	}
	return all, err
}
