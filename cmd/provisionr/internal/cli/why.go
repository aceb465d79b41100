package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func newWhy(o *options) *cobra.Command {
	var f output
	cmd := &cobra.Command{
		Use:   "why MACHINE",
		Short: "Explain why a machine exists and how it reached its state",
		Long: `Explain why a machine exists and how it reached its state: who asked for it and at which log index,
what the provider was asked for, how it booted, which changes and workflow tasks reached it, and what
is proven. If the machine is not healthy, the output ends with commands to try.

A deleted machine can be explained by its ID for an hour.`,
		Example:           `  provisionr why web-2`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("machines")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			r, err := c.Machines.ExplainMachine(ctx, &provisionrv1.GetMachineRequest{Name: strings.TrimPrefix(args[0], "machine/")})
			if err != nil {
				return err
			}
			return f.message(o.streams.Out, r, func() { writeExplanation(o.streams.Out, r) })
		}),
	}
	f.register(cmd, "text", "json", "yaml")
	return cmd
}

func writeExplanation(w io.Writer, r *provisionrv1.MachineExplanation) {
	t := table{header: []string{"TIME", "INDEX", "STAGE", "BY", "WHAT"}}
	for _, step := range r.GetSteps() {
		when, index, what := "-", "-", cell{text: step.GetText()}
		if step.GetTime() != nil {
			when = step.GetTime().AsTime().Local().Format(time.DateTime)
		}
		if step.GetIndex() != 0 {
			index = dec(step.GetIndex())
		}
		if step.GetWarning() {
			what = cell{"! " + what.text, red}
		}
		t.add(when, index, step.GetStage(), orDash(step.GetBy()), what)
	}
	fmt.Fprintf(w, "%s\n\n%s\n", strings.Join(t.lines(colours(w)), "\n"), clean(r.GetSummary()))
	writeRemedies(w, r.GetRemedies())
}
