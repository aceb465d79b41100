package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/findings"
)

func newRolloutStatus(o *options) *cobra.Command {
	var f output
	var wait bool
	var bound waitFlags
	cmd := &cobra.Command{
		Use:   "status [POOL]",
		Short: "Show a rollout's progress and what is blocking it",
		Long: `Show the progress of a pool's rollout, what it is waiting for, what happens next, and the commands
you can use to intervene. Without a pool, list all rollouts.

With --wait, follow the current generation until it is proven on all machines. The exit code is 1 if
it is halted, rolled back or superseded.`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("pools")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			if len(args) == 0 {
				r, err := c.Rollouts.ListRollouts(ctx, &provisionrv1.ListRolloutsRequest{})
				if err != nil {
					return err
				}
				if wait {
					var pools []string
					for _, p := range r.GetRollouts() {
						pools = append(pools, p.GetPool())
					}
					return untilReady(ctx, c, o.streams, bound, goalsOf(pools, false)...)
				}
				v := rolloutView()
				v.items = messages(r.GetRollouts())
				return v.print(o.streams, f)
			}
			if wait {
				return untilReady(ctx, c, o.streams, bound, &goal{pool: args[0]})
			}
			r, err := c.Rollouts.GetRollout(ctx, &provisionrv1.GetRolloutRequest{Pool: args[0]})
			if err != nil {
				return err
			}
			return f.message(o.streams.Out, r, func() { writeRollout(o.streams.Out, r) })
		}),
	}
	f.register(cmd, "table", "json", "yaml")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the change is proven on all machines")
	bound.register(cmd)
	return cmd
}

func rolloutView() view {
	return view{kind: "pool", wide: 7,
		name:   func(m proto.Message) string { return m.(*provisionrv1.RolloutStatus).GetPool() },
		header: []string{"POOL", "GENERATION", "READY", "UP-TO-DATE", "STATE", "FOR", "WHY"},
		row: rowOf(func(r *provisionrv1.RolloutStatus) []any {
			ready, upToDate := fmt.Sprintf("%d/%d", findings.ReadyIn(r), r.GetSize()), fmt.Sprintf("%d/%d", r.GetDone(), r.GetSize())
			why := r.GetReason() + findings.Countdown(r.GetFailure().GetFailure())
			return []any{r.GetPool(), dec(r.GetGeneration()), ready, upToDate, rolloutCell(r.GetState()), age(r.GetStateSince()), why}
		})}
}

func rolloutCell(state string) cell {
	switch state {
	case "done", "proven":
		return cell{state, green}
	case "halted", "failing":
		return cell{state, red}
	}
	return cell{orDash(state), yellow}
}

// writeRollout prints one pool's rollout status, its machines and the suggested commands.
func writeRollout(w io.Writer, r *provisionrv1.RolloutStatus) {
	on := colours(w)
	writeFailures(w, r.GetFailure())
	state := rolloutCell(r.GetState())
	line := fmt.Sprintf("pool %s, generation %d: %s", r.GetPool(), r.GetGeneration(), state.style.paint(state.text, on))
	if r.GetStateSince() != nil {
		line += " for " + age(r.GetStateSince())
	}
	fmt.Fprintln(w, line)
	d := details{w}
	d.field("why", r.GetReason())
	d.field("changes", strings.Join(r.GetChanges(), ", "))
	d.field("rolls back", undoText(r))
	d.field("next", r.GetNext())
	committed := age(r.GetSince()) + " ago"
	if by := r.GetCaller().GetName(); by != "" {
		committed += " by " + by
	}
	if r.GetSince() != nil {
		d.field("committed", committed)
	}
	d.field("ready", fmt.Sprintf("%d of %d", findings.ReadyIn(r), r.GetSize()))
	upToDate := fmt.Sprintf("%d of %d", r.GetDone(), r.GetSize())
	if r.GetSettled() != r.GetGeneration() {
		upToDate += fmt.Sprintf("; later waves stay on generation %d", r.GetSettled())
	}
	d.field("up to date", upToDate)
	if len(r.GetMachines()) > 0 {
		t := table{header: []string{"MACHINE", "GENERATION", "STATE", "FOR", "WHY"}}
		for _, m := range r.GetMachines() {
			t.add(m.GetMachine(), dec(m.GetWanted()), rolloutCell(m.GetState()), age(m.GetSince()), rolloutMessage(m))
		}
		fmt.Fprintf(w, "\n%s\n", strings.Join(t.lines(on), "\n"))
	}
	if undo := r.GetUndo(); undo.GetFailure() != nil {
		d.title("Why it was rolled back")
		writeFailure(w, undo.GetSlot(), findings.Past(undo.GetSlot(), undo.GetFailure()).GetFailure())
	}
	if len(r.GetRemedies()) > 0 {
		d.title("What you can do")
		writeRemedies(w, r.GetRemedies())
	}
}

// undoText says what the current generation rolls back and why, or returns "".
func undoText(r *provisionrv1.RolloutStatus) string {
	if r.GetUndo() == nil {
		return ""
	}
	return fmt.Sprintf("generation %d, to the spec of generation %d: %s", r.GetGeneration()-1, r.GetUndo().GetTo(), findings.UndoCause(r.GetUndo()))
}

func rolloutMessage(m *provisionrv1.RolloutMachine) string {
	switch {
	case isAwaited(m):
		return awaitedText(m)
	case m.GetFailure() != nil:
		return findings.Headline("", m.GetFailure())
	}
	return m.GetReason()
}

func writeRemedies(w io.Writer, remedies []*provisionrv1.Remedy) {
	width := 0
	for _, m := range remedies {
		width = max(width, len(m.GetCommand()))
	}
	for _, m := range remedies {
		fmt.Fprintf(w, "  %-*s  %s\n", width, clean(m.GetCommand()), clean(m.GetEffect()))
	}
}
