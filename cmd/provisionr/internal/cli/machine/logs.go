package machine

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
)

// The servers' limits for one Exec call: its duration, and the machines on which it runs at a time.
const (
	maxExecTime = time.Hour
	maxFollowed = 32
)

type logFlags struct {
	follow, all bool
	lines       uint32
	since       time.Duration
}

// NewLogs returns the command `logs`.
func NewLogs(o *session.Options) *cobra.Command {
	var f logFlags
	cmd := &cobra.Command{
		Use:   "logs SELECTOR [UNIT...]",
		Short: "Show the journal of machines",
		Long: `Show the journal of a machine, a pool (pool/NAME) or all machines (all), through their agents.
Without units, the agent's own log is shown. Times are in UTC.

For a machine whose agent is not connected, use "provisionr console".`,
		Example: `  provisionr logs web-1
  provisionr logs pool/web nginx --follow`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: object.CompleteSelector(o),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			if f.all && len(args) > 1 {
				return errs.New(errs.Invalid, "cannot combine --all with the unit %s", args[1]).WithHint("leave one of them out")
			}
			t, err := resolveTargets(ctx, c, args[0])
			if err != nil {
				return err
			}
			l, timeout := ordered, time.Minute
			if f.follow {
				l, timeout = interleaved, maxExecTime
				if len(t.running) > maxFollowed {
					return errs.New(errs.Invalid, "cannot follow %d machines: the limit is %d", len(t.running), maxFollowed).WithHint("name one machine, or use --since")
				}
			}
			request := &provisionrv1.ExecRequest{Selector: args[0], Command: f.command(args[1:]), Timeout: durationpb.New(timeout)}
			return execute(ctx, c, request, t.printer(o.Streams, l))
		}),
	}
	cmd.Flags().BoolVarP(&f.follow, "follow", "f", false, "stream new entries until Ctrl-C, for at most an hour")
	cmd.Flags().BoolVar(&f.all, "all", false, "show the entries of all units")
	cmd.Flags().Uint32VarP(&f.lines, "lines", "n", 0, "number of past entries per machine (default: 100, or all with --since)")
	cmd.Flags().DurationVar(&f.since, "since", 0, "only entries within this time, such as 2h")
	return cmd
}

func (f logFlags) command(units []string) []string {
	command := []string{"journalctl", "--no-pager", "--no-hostname", "--utc", "--output=short-iso"}
	if len(units) == 0 && !f.all {
		units = []string{"provisionr-agent"}
	}
	for _, unit := range units {
		command = append(command, "--unit="+unit)
	}
	lines := "100"
	if f.since > 0 {
		lines, command = "all", append(command, fmt.Sprintf("--since=-%.0fs", f.since.Seconds()))
	}
	if f.lines > 0 {
		lines = render.Decimal(f.lines)
	}
	if f.follow {
		command = append(command, "--follow")
	}
	return append(command, "--lines="+lines)
}
