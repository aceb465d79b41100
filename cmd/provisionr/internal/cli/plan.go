package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
)

type planFlags struct {
	manifest manifestFlags
	output   output
	text     planText
	// machines asks the machines; timeout is how long each may take.
	machines bool
	timeout  time.Duration
}

func newPlan(o *options) *cobra.Command {
	var f planFlags
	cmd := &cobra.Command{
		Use:   "plan -f FILE | plan --machines [-f FILE] [POOL]",
		Short: "Show what applying a manifest would change",
		Long: `Show what applying a manifest would change, without changing anything.

The exit code is 0 if nothing would change, 2 if something would, and 1 on an error, including a
change that a provider rejects.

With --machines, each connected machine reports the files, packages and other resources it would
change. Without a manifest, machines report how they differ from their current desired state. An
unreachable machine counts as a change.`,
		Example: `  provisionr plan -f examples/web.yaml
  provisionr plan --machines -f examples/web.yaml
  provisionr plan --machines web`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("pools")),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && !f.machines {
			return errs.New(errs.Invalid, "cannot plan %q: a pool name requires --machines", args[0]).WithHint("pass a manifest with -f")
		}
		var objects []*provisionrv1.Object
		if !f.machines || len(f.manifest.files) > 0 {
			var err error
			if objects, err = f.manifest.read(cmd.Context(), o.streams); err != nil { // before a server is needed
				return err
			}
		}
		return o.run(func(ctx context.Context, c *client, args []string) error {
			if f.machines {
				return runPlanMachines(ctx, c, o.streams, f, objects, strings.Join(args, ""))
			}
			return runPlan(ctx, c, o.streams, f, objects)
		})(cmd, args)
	}
	f.manifest.register(cmd)
	f.text.register(cmd)
	cmd.Flags().BoolVar(&f.machines, "machines", false, "show what would change on each machine")
	cmd.Flags().DurationVar(&f.timeout, "timeout", 30*time.Second, "with --machines: how long to wait for each machine")
	f.output.register(cmd, "text", "json", "yaml")
	return cmd
}

func runPlan(ctx context.Context, c *client, s Streams, f planFlags, objects []*provisionrv1.Object) error {
	response, err := requestPlan(ctx, c, objects)
	if err != nil {
		return err
	}
	if err := f.output.message(s.Out, response, func() { f.text.changes(s.Out, response.Changes) }); err != nil {
		return err
	}
	if n := countRefused(response.Changes); n > 0 {
		return providerRefusal(n)
	}
	if countChanging(response.Changes) > 0 {
		return exitChanges
	}
	return nil
}

// requestPlan requests a plan. It fails if the servers predate PoolSpec.keep_size, because they would read an omitted size as 0 and
// delete all of the pool's machines.
func requestPlan(ctx context.Context, c *client, objects []*provisionrv1.Object) (*provisionrv1.PlanResponse, error) {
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

// countRefused counts the changes that a provider rejects.
func countRefused(changes []*provisionrv1.Change) int {
	n := 0
	for _, c := range changes {
		if len(c.Errors) > 0 {
			n++
		}
	}
	return n
}

func providerRefusal(n int) error {
	return errs.New(errs.Invalid, "cannot apply this manifest: a provider refuses %s", counted(n, "change")).
		WithHint("see the error lines above; nothing was changed")
}

// countChanging counts the changes whose action is not "none".
func countChanging(changes []*provisionrv1.Change) int {
	n := 0
	for _, c := range changes {
		if c.Action != "none" || len(c.Machines) > 0 {
			n++
		}
	}
	return n
}
