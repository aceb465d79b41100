package pool

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewWhy returns the command `why`.
func NewWhy(o *session.Options) *cobra.Command {
	var f render.Output
	cmd := &cobra.Command{
		Use:   "why MACHINE",
		Short: "Explain why a machine exists and how it reached its state",
		Long: `Explain why a machine exists and how it reached its state: who asked for it and at which log index,
what the provider was asked for, how it booted, which changes and workflow tasks reached it, and what
is proven. The output begins with its present state and, if it is not healthy, with commands to try.

A deleted machine can be explained by its ID for an hour.`,
		Example:           `  provisionr why web-2`,
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			r, err := c.Machines.ExplainMachine(ctx, &provisionrv1.GetMachineRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return f.Message(o.Streams.Out, r, func() { writeExplanation(o.Streams.Out, r) })
		}),
	}
	f.Register(cmd, "text", "json", "yaml")
	return target.Verb{Kind: target.Machine}.Bind(o, cmd)
}

func writeExplanation(w io.Writer, r *provisionrv1.MachineExplanation) {
	t := render.Table{Header: []string{"TIME", "INDEX", "STAGE", "BY", "WHAT"}}
	for _, step := range r.GetSteps() {
		when, index, what := "-", "-", render.Cell{Text: step.GetText()}
		if step.GetTime() != nil {
			when = step.GetTime().AsTime().Local().Format(time.DateTime)
		}
		if step.GetIndex() != 0 {
			index = render.Decimal(step.GetIndex())
		}
		if step.GetWarning() {
			what = render.Cell{Text: "! " + what.Text, Style: render.Red}
		}
		t.Add(when, index, step.GetStage(), render.OrDash(step.GetBy()), what)
	}
	writeHeadline(w, r.GetSummary())
	if len(r.GetRemedies()) > 0 {
		fmt.Fprintln(w, "What you can do")
		writeRemedies(w, r.GetRemedies())
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, strings.Join(t.Lines(render.Colours(w)), "\n"))
}
