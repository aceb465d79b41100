package preview

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// lossesTimeout limits the wait for a plan, because planning calls providers that may be down.
const lossesTimeout = 20 * time.Second

// ShowLosses requests, prints and returns the plan of a deletion or a shrink. It returns an error if the servers would reject the
// request. If no plan is available, for example from older servers, it prints a notice and returns nil, so that the operator can still
// proceed.
func ShowLosses(ctx context.Context, c *session.Client, s render.Streams, text Text,
	req *provisionrv1.PlanRequest) (*provisionrv1.PlanResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lossesTimeout)
	defer cancel()
	plan, err := c.Manifests.Plan(ctx, req)
	if errs.Is(err, errs.NotFound) || errs.Is(err, errs.Conflict) {
		return nil, err
	}
	if err != nil {
		fmt.Fprintf(s.Err, "the servers cannot list what would be lost: %s\n", render.Clean(err.Error()))
	}
	// Errors are not printed here, so a change with errors is worth showing only for its losses or warnings.
	worthShowing := func(c *provisionrv1.Change) bool { return len(c.Errors) == 0 || len(c.Losses)+len(c.Warnings) > 0 }
	if slices.ContainsFunc(plan.GetChanges(), worthShowing) {
		text.Changes(s.Err, withoutErrors(plan.Changes))
	}
	return plan, nil
}

// withoutErrors returns copies of the changes without their errors, which do not necessarily prevent a deletion or a shrink: an earlier
// deletion may free an object that is in use, and a shrink needs no capacity from a provider. The commands report the errors that
// matter.
func withoutErrors(changes []*provisionrv1.Change) (out []*provisionrv1.Change) {
	for _, c := range changes {
		c = proto.CloneOf(c)
		c.Errors = nil
		out = append(out, c)
	}
	return out
}

// ApprovedFingerprint returns the fingerprint (a hash of the effects) of the plan that the user has confirmed. The servers reject a
// request with this fingerprint if its effects have changed since. shown.Binding is false if the servers are too old for that. The
// function then returns "", and instead plans again to check that the plan is unchanged.
func ApprovedFingerprint(ctx context.Context, c *session.Client, req *provisionrv1.PlanRequest, shown *provisionrv1.PlanResponse) (string, error) {
	if shown.Binding {
		return shown.GetFingerprint(), nil
	}
	return "", checkPlanUnchanged(ctx, c, req, shown)
}

// checkPlanUnchanged plans again, and fails if the request would now do something else.
func checkPlanUnchanged(ctx context.Context, c *session.Client, req *provisionrv1.PlanRequest, shown *provisionrv1.PlanResponse) error {
	plan, err := c.Manifests.Plan(ctx, req)
	if err != nil {
		return err
	}
	for i, now := range plan.Changes {
		was := shown.Changes[i]
		same := now.Fingerprint == was.Fingerprint
		if !shown.Binding { // Servers before 0.4.0 have no fingerprints, so compare the losses and fields.
			newLoss := slices.ContainsFunc(now.Losses, func(loss string) bool { return !slices.Contains(was.Losses, loss) })
			same = !newLoss && proto.Equal(&provisionrv1.Change{Fields: now.Fields}, &provisionrv1.Change{Fields: was.Fields})
		}
		if !same {
			return errs.New(errs.Conflict, "cannot go on: the plan for %s %s has changed since it was shown; nothing was changed", strings.ToLower(now.Kind), now.Name).
				WithHint("run the command again to see the new plan")
		}
	}
	return nil
}

// Request requests a plan. It fails if the servers predate PoolSpec.keep_size, because they would read an omitted size as 0 and
// delete all of the pool's machines.
func Request(ctx context.Context, c *session.Client, objects []*provisionrv1.Object) (*provisionrv1.PlanResponse, error) {
	response, err := c.Manifests.Plan(ctx, &provisionrv1.PlanRequest{Objects: objects})
	if err != nil {
		return nil, err
	}
	for i, change := range response.Changes {
		resized := slices.ContainsFunc(change.Fields, func(f *provisionrv1.FieldChange) bool { return f.Path == "spec.size" })
		if i >= len(objects) || change.Action != "update" || !resized {
			continue
		}
		// KeepSize means that the manifest omits the size. Without autoscaling, a plan that resizes the pool anyway shows that the
		// servers ignored the field.
		if pool := objects[i].GetPool().GetSpec(); pool.GetKeepSize() && pool.GetScaling() == nil {
			return nil, errs.New(errs.Unsupported, "cannot apply pool %s without spec.size: the servers are older than this program and would delete its machines", change.Name).
				WithHint("give spec.size, or upgrade the servers")
		}
	}
	return response, nil
}

// Refusal returns the error for a plan in which n changes have errors. It gives no cause, because the printed plan shows each one.
func Refusal(n int) error {
	return errs.New(errs.Invalid, "cannot apply this manifest: the plan has errors in %s", text.Count(n, "change")).
		WithHint("see the error lines above; nothing was changed")
}

// ConfirmDeletion prints the losses that the deletions would cause, and asks for confirmation unless yes is set. It fails if an object
// cannot be deleted, unless freed reports that an earlier deletion removes whatever uses the object.
//
// It returns the fingerprint to send with each deletion. A fingerprint is empty if the servers should not check that deletion against
// the plan.
func ConfirmDeletion(ctx context.Context, c *session.Client, s render.Streams, text Text, deletions []*provisionrv1.Deletion,
	freed func(kind, name string) bool, yes bool, question string) ([]string, error) {
	if len(deletions) == 0 {
		return nil, session.Confirm(ctx, s, yes, question)
	}
	req := &provisionrv1.PlanRequest{Deletions: deletions}
	plan, err := ShowLosses(ctx, c, s, text, req)
	if err != nil {
		return nil, err
	}
	fingerprints := make([]string, len(deletions))
	for i, change := range plan.GetChanges() {
		refused := len(change.Errors) > 0
		if refused && (freed == nil || !freed(change.Kind, change.Name)) {
			return nil, errs.New(errs.Conflict, "%s", render.Clean(strings.Join(change.Errors, "; ")))
		}
		// Binding means that the servers can check fingerprints. None is sent with yes, because the user has not confirmed this plan,
		// nor for a refused deletion, whose plan changes once an earlier deletion frees the object.
		if plan.Binding && !yes && !refused {
			fingerprints[i] = change.Fingerprint
		}
	}
	// If the user confirmed no plan, because of yes or because none was available, there is nothing to check again.
	if err := session.Confirm(ctx, s, yes, question); err != nil || yes || plan == nil {
		return fingerprints, err
	}
	// Each deletion is a separate request. Check all of them now, so that none is sent if the plan of a later one is already stale.
	return fingerprints, checkPlanUnchanged(ctx, c, req, plan)
}
