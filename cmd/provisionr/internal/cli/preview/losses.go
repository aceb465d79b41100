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
	"github.com/provisionr/provisionr/internal/plantext"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// lossesTimeout bounds the wait for a plan, which asks providers that may be down.
const lossesTimeout = 20 * time.Second

// ShowLosses prints a plan's losses, effects and warnings ahead of a question, and returns its changes. Without a plan, as from older servers,
// it says so and returns none: the operator can still go ahead.
func ShowLosses(ctx context.Context, c *session.Client, s render.Streams, text Text, req *provisionrv1.PlanRequest) ([]*provisionrv1.Change, error) {
	ctx, cancel := context.WithTimeout(ctx, lossesTimeout)
	defer cancel()
	plan, err := c.Manifests.Plan(ctx, req)
	if errs.Is(err, errs.NotFound) {
		return nil, err
	}
	if err != nil {
		fmt.Fprintf(s.Err, "the servers cannot list what would be lost: %s\n", render.Clean(err.Error()))
	}
	text.Losses(s.Err, plan.GetChanges())
	for _, change := range plan.GetChanges() {
		text.list(s.Err, plantext.Plain, "  move: ", change.Moves)
		text.list(s.Err, plantext.Plain, "  effect: ", change.Effects)
		text.list(s.Err, plantext.Warn, "  warning: ", change.Warnings)
	}
	return plan.GetChanges(), nil
}

// StillPlanned refuses to go on if the cluster changed while a person read the plan, so that the request would now do something else.
func StillPlanned(ctx context.Context, c *session.Client, req *provisionrv1.PlanRequest, approved []*provisionrv1.Change) error {
	plan, err := c.Manifests.Plan(ctx, req)
	if err != nil {
		return err
	}
	for i, now := range plan.Changes {
		sameFields := slices.EqualFunc(now.Fields, approved[i].Fields, func(a, b *provisionrv1.FieldChange) bool { return proto.Equal(a, b) })
		newLoss := slices.ContainsFunc(now.Losses, func(loss string) bool { return !slices.Contains(approved[i].Losses, loss) })
		if !sameFields || newLoss {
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
		if i < len(objects) && objects[i].GetPool().GetSpec().GetKeepSize() && change.Action == "update" && resized && objects[i].GetPool().GetSpec().GetScaling() == nil {
			return nil, errs.New(errs.Unsupported, "cannot apply pool %s without spec.size: the servers are older than this program and would delete its machines", change.Name).
				WithHint("give spec.size, or upgrade the servers")
		}
	}
	return response, nil
}

// Refusal is the error for n changes that have errors. Each of those names its own cause, which need not be a provider.
func Refusal(n int) error {
	return errs.New(errs.Invalid, "cannot apply this manifest: the plan has errors in %s", render.Counted(n, "change")).
		WithHint("see the error lines above; nothing was changed")
}

// ConfirmDeletion prints what goes with objects, and asks unless yes is set. It fails if one cannot be deleted, unless freed says that an
// earlier deletion will end its use.
func ConfirmDeletion(ctx context.Context, c *session.Client, s render.Streams, text Text, deletions []*provisionrv1.Deletion,
	freed func(kind, name string) bool, yes bool, question string) error {
	if len(deletions) == 0 {
		return session.Confirm(ctx, s, yes, question)
	}
	req := &provisionrv1.PlanRequest{Deletions: deletions}
	changes, err := ShowLosses(ctx, c, s, text, req)
	if err != nil {
		return err
	}
	for _, change := range changes {
		if len(change.Errors) > 0 && (freed == nil || !freed(change.Kind, change.Name)) {
			return errs.New(errs.Conflict, "%s", render.Clean(strings.Join(change.Errors, "; ")))
		}
	}
	if err := session.Confirm(ctx, s, yes, question); err != nil || yes || changes == nil {
		return err
	}
	return StillPlanned(ctx, c, req, changes)
}
