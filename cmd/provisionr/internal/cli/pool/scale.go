package pool

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/preview"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewScale returns the command `scale`.
func NewScale(o *session.Options) *cobra.Command {
	var (
		wait, yes   bool
		waitOptions waitFlags
		printer     preview.Text
	)
	cmd := &cobra.Command{
		Use:   "scale POOL SIZE",
		Short: "Resize a pool",
		Long: `Resize a pool.

When a pool shrinks, machines that are out of service are removed first, then those with the highest
numbers. To choose the machine, use "provisionr machine remove". Without --yes, the command shows
what is lost, and asks for confirmation unless a script runs it.

In a pool with spec.jobs, busy machines go last and finish their jobs first. In a pool with
spec.scaling, the size must be between min and max, and automatic scaling continues from it.`,
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		n, err := strconv.ParseUint(args[1], 10, 32)
		if err != nil {
			return errs.New(errs.Invalid, "cannot scale pool %s: %q is not a number of machines", args[0], args[1])
		}
		return o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			req := &provisionrv1.ScalePoolRequest{Name: args[0], Size: uint32(n), RequestId: session.RequestID()}
			if !yes && session.IsInteractive(o.Streams) {
				if err := previewScaling(ctx, c, o.Streams, printer, req); err != nil {
					return err
				}
			} else if !yes {
				logLosses(ctx, c, o.Streams, printer, args[0], uint32(n))
			}
			if _, err := c.Pools.ScalePool(ctx, req); err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "pool %s is to have %s\n", args[0], text.Count(int(n), "machine"))
			if !wait {
				return nil
			}
			return untilReady(ctx, c, o.Streams, waitOptions, &goal{pool: args[0]})
		})(cmd, args)
	}
	cmd.ValidArgsFunction = object.CompleteNames(o, "pools")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the pool is ready")
	session.RegisterYes(cmd, &yes)
	waitOptions.register(cmd)
	printer.Register(cmd)
	return target.Verb{Kind: target.Pool, Count: allButLast, Then: 1}.Bind(o, cmd)
}

// allButLast tells Bind that every argument except the last, which is the size, names a pool.
func allButLast(_ context.Context, _ *target.Resolver, args []string) (int, error) {
	return len(args) - 1, nil
}

// refusalTimeout limits the check before a pool grows. It is short so that a slow provider does not delay urgently needed machines.
const refusalTimeout = 5 * time.Second

// warnOfRefusals prints why the provider would refuse the additional machines, for example because of a quota. These are only warnings,
// because the pool still grows as far as it can. A failed plan is ignored, because the pool's status reports the same later.
func warnOfRefusals(ctx context.Context, c *session.Client, s render.Streams, req *provisionrv1.PlanRequest) {
	ctx, cancel := context.WithTimeout(ctx, refusalTimeout)
	defer cancel()
	plan, _ := c.Manifests.Plan(ctx, req)
	for _, change := range plan.GetChanges() {
		for _, why := range change.GetErrors() {
			fmt.Fprintf(s.Err, "warning: %s\n", render.Clean(why))
		}
	}
}

// logLosses prints the resources that shrinking a pool deletes, when a script runs the command. It ignores errors, because only the
// scaling itself should be able to fail the script.
func logLosses(ctx context.Context, c *session.Client, s render.Streams, printer preview.Text, name string, size uint32) {
	pool, _ := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: name, Consistency: provisionrv1.Consistency_CONSISTENCY_LEADER})
	if size < pool.GetSpec().GetSize() {
		_, _ = preview.ShowLosses(ctx, c, s, printer, scalePlan(pool, size))
	}
}

// previewScaling shows the losses and asks for confirmation before a pool shrinks, and stores the confirmed plan's fingerprint in req.
// If the pool grows, it only warns about limits of the provider.
func previewScaling(ctx context.Context, c *session.Client, s render.Streams, printer preview.Text, req *provisionrv1.ScalePoolRequest) error {
	name, size := req.Name, req.Size
	get := &provisionrv1.GetPoolRequest{Name: name, Consistency: provisionrv1.Consistency_CONSISTENCY_LEADER}
	pool, err := c.Pools.GetPool(ctx, get)
	from := pool.GetSpec().GetSize()
	if err != nil || size == from {
		return err
	}
	resized := scalePlan(pool, size)
	if size > from {
		warnOfRefusals(ctx, c, s, resized)
		return nil
	}
	plan, err := preview.ShowLosses(ctx, c, s, printer, resized)
	if err != nil {
		return err
	}
	question := fmt.Sprintf("scale pool %s from %d to %d, and delete %s with all disks that are not kept?",
		name, from, size, text.Count(int(from-size), "machine"))
	if plan != nil && preview.IsStaticProvider(ctx, c, pool.GetSpec().GetProvider()) {
		question = fmt.Sprintf("scale pool %s from %d to %d, with these losses?", name, from, size)
	}
	if err := session.Confirm(ctx, s, false, question); err != nil {
		return err
	}
	if plan.GetBinding() {
		req.Fingerprint = plan.Fingerprint
		return nil
	}
	// Older servers cannot check a fingerprint, so at least check that the pool did not grow during the prompt.
	pool, err = c.Pools.GetPool(ctx, get)
	if now := pool.GetSpec().GetSize(); now > from {
		return errs.New(errs.Conflict, "cannot scale pool %s: it has grown to %d meanwhile", name, now).WithHint("run the command again to see what would be lost now")
	}
	return err
}

// scalePlan returns the request for the plan of a resize. The object also has the new size, because servers before 0.4.0 ignore
// ScaleTo.
func scalePlan(pool *provisionrv1.Pool, size uint32) *provisionrv1.PlanRequest {
	return &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{spec.Resized(pool, size)}, ScaleTo: &size}
}
