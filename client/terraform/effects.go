package main

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/plantext"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// ModifyPlan shows what a change would cost. To OpenTofu an update is "in place" even if it replaces every machine.
func (r *object) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	var effects []string
	var err error
	name := nameOf(req.State.Raw)
	switch {
	case req.Plan.Raw.Equal(req.State.Raw):
	case req.State.Raw.IsNull():
		c, _ := r.planConfig(ctx, req.Config.Raw) // Nothing can be lost yet, and the same run may create what is missing.
		name, effects = nameOf(req.Plan.Raw), c.GetWarnings()
	case nameOf(req.Plan.Raw) != name:
		var c *provisionrv1.Change
		c, err = r.plan(ctx, &provisionrv1.PlanRequest{Deletions: []*provisionrv1.Deletion{{Kind: spec.KindOf(r.empty), Name: name}}})
		effects = c.GetLosses()
	default:
		var c *provisionrv1.Change
		if c, err = r.planConfig(ctx, req.Config.Raw); err == nil {
			effects = slices.Concat(c.Errors, c.Losses, c.Machines, c.Moves, c.Effects, c.Interrupts, c.Warnings)
		}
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

// plan returns the lines of all the changes that a request causes, as one.
func (r *object) plan(ctx context.Context, req *provisionrv1.PlanRequest) (*provisionrv1.Change, error) {
	plan, err := r.api.Manifests.Plan(ctx, req)
	all := &provisionrv1.Change{}
	for _, c := range plan.GetChanges() {
		proto.Merge(all, c)
	}
	return all, err
}

// refuseUnplannedLosses fails if the spec is no longer the one that the plan started from, and applying o over it loses something.
// OpenTofu does not read an object again between a plan and its apply, which may be days apart.
func (r *object) refuseUnplannedLosses(ctx context.Context, prior tftypes.Value, o *provisionrv1.Object) error {
	live, err := r.get(ctx, r.api, spec.Name(o))
	switch {
	case errs.Is(err, errs.NotFound):
		return nil
	case err != nil || reflect.DeepEqual(r.writtenSpec(r.refresh(prior, live)), r.writtenSpec(prior)):
		return err
	}
	c, err := r.plan(ctx, &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{o}})
	if err != nil || len(c.Losses) == 0 {
		return err
	}
	return errs.New(errs.Stale, "%s %s has changed since the plan, and this would now happen:\n%s",
		r.kind(), spec.Name(o), strings.Join(plantext.Fold(c.Losses), "\n")).WithHint("nothing was changed: plan again, with a refresh")
}
