package main

// A write carries the fingerprint of a fresh plan, which is first compared with what OpenTofu showed. The fingerprint of the shown plan
// itself would not do, because the other resources of the same run change it: a zone loses its records before it is destroyed, for example.

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/plantext"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// machineLosses is an attribute of pools. OpenTofu plans an update again while it applies, and keeps nothing of the first plan but its
	// attributes. It stops if one of them differs.
	machineLosses = "machine_losses"
	// plannedDeletion is the key of a deletion in a resource's private data. That does reach the apply, since a destroy is planned once.
	plannedDeletion = "deletion"
	// maxAttempts bounds how often a write is planned, while other resources of the run keep changing what its plan rests on.
	maxAttempts = 5
)

func retryIfStale(write func() error) (err error) {
	for range maxAttempts {
		if err = write(); !errs.Is(err, errs.Stale) {
			break
		}
	}
	return err
}

// updateAsPlanned returns the generation that a pool has afterwards.
func (r *object) updateAsPlanned(ctx context.Context, req resource.UpdateRequest) (uint64, error) {
	o, err := r.updated(ctx, req.Plan.Raw)
	if err != nil {
		return 0, err
	}
	c, err := r.plan(ctx, &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{o}})
	if err != nil {
		return 0, err
	}
	if err := r.refuseLossesAfterEdit(ctx, req.State.Raw, c); err != nil {
		return 0, err
	}
	if shown, ok := as[members](req.Plan.Raw)[machineLosses]; ok && shown.IsKnown() && as[string](shown) != machineLossesOf(c) {
		return 0, r.outdatedPlan(spec.Name(o), c.Machines)
	}
	return r.apply(ctx, o, c.Fingerprint)
}

// machineLossesOf returns a text such as "delete web-3; replace web-1, web-2", or "" if a change keeps all machines.
func machineLossesOf(c *provisionrv1.Change) string {
	var parts []string
	for _, action := range []string{"delete ", "replace "} {
		var names []string
		for _, line := range c.GetMachines() {
			if name, ok := strings.CutPrefix(line, action); ok {
				names = append(names, name)
			}
		}
		if len(names) > 0 {
			parts = append(parts, action+fold.Names(names))
		}
	}
	return strings.Join(parts, "; ")
}

// refuseLossesAfterEdit fails if a change loses something, and the spec is no longer the one that the plan started from.
// OpenTofu does not read an object again between a plan and its apply, which may be days apart.
func (r *object) refuseLossesAfterEdit(ctx context.Context, prior tftypes.Value, c *provisionrv1.Change) error {
	if len(c.Losses) == 0 {
		return nil
	}
	live, err := r.get(ctx, r.api, nameOf(prior))
	switch {
	case errs.Is(err, errs.NotFound):
		return nil
	case err != nil || reflect.DeepEqual(r.writtenSpec(r.refresh(prior, live)), r.writtenSpec(prior)):
		return err
	}
	return r.outdatedPlan(nameOf(prior), c.Losses)
}

// deletion is the plan to destroy an object.
type deletion struct {
	UID string
	// Contents has a line for each machine or DNS record that goes with the object.
	Contents []string

	change *provisionrv1.Change
}

func (r *object) planDeletion(ctx context.Context, name string) (deletion, error) {
	c, err := r.plan(ctx, &provisionrv1.PlanRequest{Deletions: []*provisionrv1.Deletion{{Kind: spec.KindOf(r.empty), Name: name}}})
	if err != nil {
		return deletion{}, err
	}
	live, err := r.get(ctx, r.api, name)
	if err != nil {
		return deletion{}, err
	}
	d := deletion{UID: spec.Metadata(live).GetUid(), Contents: c.Machines, change: c}
	for _, record := range live.GetZone().GetSpec().GetRecords() {
		d.Contents = append(d.Contents, "delete the record "+record.GetName())
	}
	return d, nil
}

// deleteAsPlanned fails if the object is not the one that the plan showed, or has gained machines or records.
func (r *object) deleteAsPlanned(ctx context.Context, req resource.DeleteRequest) error {
	name := nameOf(req.State.Raw)
	saved, _ := req.Private.GetKey(ctx, plannedDeletion) // It fails only for a reserved key.
	if saved == nil {
		// The plan showed no effects. OpenTofu does not tell providers that it will replace a tainted resource, for example.
		return r.delete(ctx, r.api, name, "")
	}
	var shown deletion
	if err := json.Unmarshal(saved, &shown); err != nil {
		return errs.New(errs.Invalid, "cannot read the plan: %w", err).WithHint("plan again")
	}
	now, err := r.planDeletion(ctx, name)
	if err != nil {
		return err
	}
	if now.UID != shown.UID {
		return r.outdatedPlan(name, []string{"delete another " + r.kind() + " of the same name"})
	}
	if added := slices.DeleteFunc(now.Contents, func(line string) bool { return slices.Contains(shown.Contents, line) }); len(added) > 0 {
		return r.outdatedPlan(name, added)
	}
	return r.delete(ctx, r.api, name, now.change.Fingerprint)
}

func (r *object) outdatedPlan(name string, effects []string) error {
	return errs.New(errs.Conflict, "%s %s has changed since the plan, and this would now happen:\n%s",
		r.kind(), name, strings.Join(plantext.Fold(effects), "\n")).WithHint("it was left as it is: plan again, with a refresh")
}
