package pool

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/preview"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// runPlanMachines asks machines how they differ from their desired state, or from the given objects.
func runPlanMachines(ctx context.Context, c *session.Client, s render.Streams, f planFlags, objects []*provisionrv1.Object, pool string) error {
	response, err := c.Manifests.PlanMachines(ctx, &provisionrv1.PlanMachinesRequest{
		Objects: objects, Pool: pool, Timeout: durationpb.New(f.timeout),
	})
	if err != nil {
		return err
	}
	if err := f.output.Message(s.Out, response, func() { f.text.Machines(s.Out, response.Machines) }); err != nil {
		return err
	}
	changing, silent, unchecked := preview.CountPlans(response.Machines)
	switch {
	case unchecked > 0:
		return errs.New(errs.Unavailable, "the plan is incomplete: %s could not be checked", text.Count(unchecked, "resource")).
			WithHint("see the error lines above")
	case changing > 0 || silent > 0:
		return session.ExitChanges
	}
	return nil
}
