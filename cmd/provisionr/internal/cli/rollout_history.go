package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/findings"
)

func newRolloutHistory(o *options) *cobra.Command {
	var f output
	cmd := &cobra.Command{
		Use:               "history POOL",
		Short:             "List a pool's generations: who changed what, when, and whether it was proven",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("pools")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			r, err := c.Rollouts.ListRevisions(ctx, &provisionrv1.ListRevisionsRequest{Pool: args[0]})
			if err != nil {
				return err
			}
			v := revisionView()
			v.items = messages(r.GetRevisions())
			return v.print(o.streams, f)
		}),
	}
	f.register(cmd, "table", "json", "yaml")
	return cmd
}

func revisionView() view {
	return view{kind: "revision", wide: 6,
		name:   func(m proto.Message) string { return dec(m.(*provisionrv1.RevisionInfo).GetGeneration()) },
		header: []string{"GENERATION", "AGE", "BY", "PROVEN", "MACHINES", "CHANGED"},
		row: rowOf(func(r *provisionrv1.RevisionInfo) []any {
			proven := cell{"no", yellow}
			if r.GetProven() {
				proven = cell{"yes", green}
			}
			changed := strings.Join(r.GetChanges(), ", ")
			if r.GetAs() != 0 && changed != "size" && changed != "" {
				changed += fmt.Sprintf(" (as generation %d)", r.GetAs())
			}
			if undo := r.GetUndo(); undo != nil {
				changed += fmt.Sprintf("; rolls back generation %d: %s", r.GetGeneration()-1, findings.UndoCause(undo))
			}
			return []any{dec(r.GetGeneration()), age(r.GetAt()), orDash(r.GetCaller().GetName()), proven, dec(r.GetMachines()), orDash(changed)}
		})}
}

func newRolloutUndo(o *options) *cobra.Command {
	var (
		to     uint64
		yes    bool
		noWait bool
		bound  waitFlags
		text   planText
	)
	cmd := &cobra.Command{
		Use:   "undo POOL",
		Short: "Roll a pool back to an earlier spec",
		Long: `Roll a pool back to an earlier spec, by default the last one that was proven on all machines. The
rollback is a new generation and keeps the pool's current size.

The command shows the plan and asks for confirmation. It does not edit your manifest: revert that
too, or the next apply brings the change back.`,
		Example: `  provisionr rollout undo web
  provisionr rollout undo web --to 7`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("pools")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			plan, err := c.Rollouts.UndoRollout(ctx, &provisionrv1.UndoRolloutRequest{Pool: args[0], To: to, DryRun: true})
			if err != nil {
				return err
			}
			changes := []*provisionrv1.Change{plan.GetChange()}
			text.changes(o.streams.Out, changes)
			if countRefused(changes) > 0 {
				return providerRefusal(1)
			}
			var question strings.Builder
			text.losses(&question, changes)
			fmt.Fprintf(&question, "roll pool %s back to generation %d?", args[0], plan.GetTo())
			if err := Confirm(ctx, o.streams, yes, question.String()); err != nil {
				return err
			}
			r, err := c.Rollouts.UndoRollout(ctx, &provisionrv1.UndoRolloutRequest{Pool: args[0], To: plan.GetTo(), Generation: plan.GetGeneration(), RequestId: requestID()})
			if err != nil {
				return err
			}
			fmt.Fprintf(o.streams.Out, "pool %s is rolling back to the spec of generation %d, as generation %d\n", args[0], r.GetTo(), r.GetGeneration())
			if noWait {
				return nil
			}
			return untilReady(ctx, c, o.streams, bound, &goal{pool: args[0], generation: r.GetGeneration()})
		}),
	}
	cmd.Flags().Uint64Var(&to, "to", 0, "generation to roll back to (see rollout history)")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "do not wait for the rollback to finish")
	bound.register(cmd)
	text.register(cmd)
	return cmd
}

func newDiff(o *options) *cobra.Command {
	var f output
	var manifest manifestFlags
	var text planText
	cmd := &cobra.Command{
		Use:   "diff POOL [FROM [TO]] | diff -f FILE",
		Short: "Compare two generations of a pool, or a manifest with the cluster",
		Long: `Compare two generations of a pool. TO defaults to the current generation, and FROM to the one before
it.

List generations with "provisionr rollout history POOL".

With -f, compare a manifest with the cluster as "provisionr plan" does. The exit code is then 2 if
they differ.`,
		Args:              cobra.MaximumNArgs(3),
		ValidArgsFunction: o.completeNames(resourceOf("pools")),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if (len(args) == 0) == (len(manifest.files) == 0) {
			return errs.New(errs.Invalid, "cannot compare: name either a pool or a manifest").WithHint("see provisionr diff --help")
		}
		if len(args) == 0 {
			objects, err := manifest.read(cmd.Context(), o.streams)
			if err != nil {
				return err
			}
			return o.run(func(ctx context.Context, c *client, _ []string) error {
				return runPlan(ctx, c, o.streams, planFlags{output: f, text: text}, objects)
			})(cmd, args)
		}
		var between [2]uint64
		for i, arg := range args[1:] {
			n, err := strconv.ParseUint(arg, 10, 64)
			if err != nil || n == 0 {
				return errs.New(errs.Invalid, "cannot compare generation %q: it is not a positive number", arg).
					WithHint("`provisionr rollout history %s` lists the generations", args[0])
			}
			between[i] = n
		}
		return o.run(func(ctx context.Context, c *client, args []string) error {
			r, err := c.Rollouts.DiffRevisions(ctx, &provisionrv1.DiffRevisionsRequest{Pool: args[0], From: between[0], To: between[1]})
			if err != nil {
				return err
			}
			return f.message(o.streams.Out, r, func() { text.generations(o.streams.Out, args[0], r) })
		})(cmd, args)
	}
	manifest.register(cmd)
	text.register(cmd)
	f.register(cmd, "text", "json", "yaml")
	return cmd
}

func (p planText) generations(w io.Writer, pool string, r *provisionrv1.DiffRevisionsResponse) {
	if len(r.GetFields()) == 0 {
		fmt.Fprintf(w, "pool %s: generations %d and %d have the same spec\n", pool, r.GetFrom(), r.GetTo())
		return
	}
	fmt.Fprintln(w, yellow.paint(fmt.Sprintf("~ pool %s: from generation %d to %d", pool, r.GetFrom(), r.GetTo()), colours(w)))
	p.fields(w, r.GetFields(), updateExtent)
}
