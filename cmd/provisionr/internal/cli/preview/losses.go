package preview

import (
	"cmp"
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
// request, or cannot plan it.
func ShowLosses(ctx context.Context, c *session.Client, s render.Streams, text Text,
	req *provisionrv1.PlanRequest) (*provisionrv1.PlanResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lossesTimeout)
	defer cancel()
	plan, err := c.Manifests.Plan(ctx, req)
	if isRejection(err) {
		return nil, err
	}
	if err != nil {
		hint := cmp.Or(errs.HintOf(err), "try again, or pass --yes to go ahead without that list")
		return nil, errs.New(errs.KindOf(err), "cannot list what would be lost: %w", err).WithHint("%s", hint)
	}
	// Errors are not printed here, so a change with errors is worth showing only for its losses or warnings.
	worthShowing := func(c *provisionrv1.Change) bool { return len(c.Errors) == 0 || len(c.Losses)+len(c.Warnings) > 0 }
	if slices.ContainsFunc(plan.GetChanges(), worthShowing) {
		text.Changes(s.Err, withoutErrors(plan.Changes))
	}
	return plan, nil
}

// isRejection reports whether a plan failed because the request itself would fail.
func isRejection(err error) bool { return errs.Is(err, errs.NotFound) || errs.Is(err, errs.Conflict) }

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

// checkPlanUnchanged plans again, and fails if the request would now do something else.
func checkPlanUnchanged(ctx context.Context, c *session.Client, req *provisionrv1.PlanRequest, shown *provisionrv1.PlanResponse) error {
	plan, err := c.Manifests.Plan(ctx, req)
	if err != nil {
		return err
	}
	for i, now := range plan.Changes {
		if now.Fingerprint != shown.Changes[i].Fingerprint {
			return errs.New(errs.Conflict, "cannot go on: the plan for %s %s has changed since it was shown; nothing was changed", strings.ToLower(now.Kind), now.Name).
				WithHint("run the command again to see the new plan")
		}
	}
	return nil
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
	if err != nil && (!yes || isRejection(err)) {
		return nil, err
	}
	if err != nil { // --yes approves any losses, so it works while a provider is down.
		fmt.Fprintln(s.Err, render.Clean(err.Error()))
	}
	fingerprints := make([]string, len(deletions))
	for i, change := range plan.GetChanges() {
		refused := len(change.Errors) > 0
		if refused && (freed == nil || !freed(change.Kind, change.Name)) {
			return nil, errs.New(errs.Conflict, "%s", render.Clean(strings.Join(change.Errors, "; ")))
		}
		// No fingerprint is sent with yes, because the user has not confirmed this plan, nor for a refused deletion, whose
		// plan changes once an earlier deletion frees the object.
		if !yes && !refused {
			fingerprints[i] = change.Fingerprint
		}
	}
	if err := session.Confirm(ctx, s, yes, question); err != nil || yes {
		return fingerprints, err
	}
	// Each deletion is a separate request. Check all of them now, so that none is sent if the plan of a later one is already stale.
	return fingerprints, checkPlanUnchanged(ctx, c, req, plan)
}
