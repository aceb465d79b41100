package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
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

With --wait, follow the rollout until it is proven on all machines. The exit code is 1 if it halts.`,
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
					return untilReady(ctx, c, o.streams, bound, pools, false)
				}
				v := rolloutView()
				v.items = messages(r.GetRollouts())
				return v.print(o.streams, f)
			}
			if wait {
				return untilReady(ctx, c, o.streams, bound, args, false)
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
	return view{kind: "pool", wide: 6,
		name:   func(m proto.Message) string { return m.(*provisionrv1.RolloutStatus).GetPool() },
		header: []string{"POOL", "GENERATION", "PROVEN", "STATE", "FOR", "WHY"},
		row: rowOf(func(r *provisionrv1.RolloutStatus) []any {
			return []any{r.GetPool(), dec(r.GetGeneration()), fmt.Sprintf("%d/%d", r.GetDone(), r.GetSize()), rolloutCell(r.GetState()), age(r.GetStateSince()), r.GetReason()}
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
	state := rolloutCell(r.GetState())
	line := fmt.Sprintf("pool %s, generation %d: %s", r.GetPool(), r.GetGeneration(), state.style.paint(state.text, on))
	if r.GetStateSince() != nil {
		line += " for " + age(r.GetStateSince())
	}
	fmt.Fprintln(w, line)
	d := details{w}
	d.field("why", r.GetReason())
	d.field("next", r.GetNext())
	committed := age(r.GetSince()) + " ago"
	if by := r.GetCaller().GetName(); by != "" {
		committed += " by " + by
	}
	if r.GetSince() != nil {
		d.field("committed", committed)
	}
	proven := fmt.Sprintf("on %d of %s", r.GetDone(), counted(int(r.GetSize()), "machine"))
	if r.GetSettled() != r.GetGeneration() {
		proven += fmt.Sprintf("; later waves stay on generation %d", r.GetSettled())
	}
	d.field("proven", proven)
	if len(r.GetMachines()) > 0 {
		t := table{header: []string{"MACHINE", "GENERATION", "STATE", "FOR", "WHY"}}
		for _, m := range r.GetMachines() {
			t.add(m.GetMachine(), dec(m.GetWanted()), rolloutCell(m.GetState()), age(m.GetSince()), m.GetReason())
		}
		fmt.Fprintf(w, "\n%s\n", strings.Join(t.lines(on), "\n"))
	}
	if len(r.GetRemedies()) > 0 {
		d.title("What you can do")
		writeRemedies(w, r.GetRemedies())
	}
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
