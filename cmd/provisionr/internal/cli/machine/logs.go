package machine

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/usage"
	"github.com/provisionr/provisionr/internal/api/journal"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type logFlags struct {
	follow, all  bool
	lines        uint32
	since, until time.Time
	grep         string
}

// NewLogs returns the command `logs`.
func NewLogs(o *session.Options) *cobra.Command {
	var f logFlags
	cmd := &cobra.Command{
		Use:   "logs TARGET... [UNIT...]",
		Short: "Show the journal of machines",
		Long: `Show the journal of machines, pools or all machines (all), through their agents.
Without units, the agent's own log is shown. Times are in UTC.

For a machine whose agent is not connected, use "provisionr console".`,
		Example: `  provisionr logs web-1
  provisionr logs pool/web nginx --follow`,
		ValidArgsFunction: object.CompleteSelector(o),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			if err := f.check(args[1:]); err != nil {
				return err
			}
			t, err := resolveTargets(ctx, c, args[0])
			if err != nil {
				return err
			}
			outputLayout, timeout := ordered, time.Minute
			if f.follow {
				outputLayout, timeout = interleaved, journal.MaxTime
				if len(t.running) > journal.MaxFollowed {
					return errs.New(errs.Invalid, "cannot follow %d machines: the limit is %d", len(t.running), journal.MaxFollowed).
						WithHint("name one machine, or use --since")
				}
			}
			t.warnNotRunning(o.Streams)
			hintUnits(ctx, c, o.Streams, t.sample(args[0]), args[1:])
			request := &provisionrv1.ExecRequest{Selector: args[0], Command: f.command(args[1:]), Timeout: durationpb.New(timeout)}
			streams, out := o.Streams, &plainWriter{to: o.Streams.Out}
			streams.Out = out
			defer out.flush()
			return execute(ctx, c, request, t.printer(streams, outputLayout))
		}),
	}
	cmd.Flags().BoolVarP(&f.follow, "follow", "f", false, "stream new entries until Ctrl-C, for at most an hour")
	cmd.Flags().BoolVar(&f.all, "all", false, "show the entries of all units")
	cmd.Flags().Uint32VarP(&f.lines, "lines", "n", 0, "number of past entries per machine (default: 100, or all with --since, --until or --grep)")
	usage.Moment(cmd, &f.since, "since", "only entries after")
	usage.Moment(cmd, &f.until, "until", "only entries before")
	cmd.Flags().StringVar(&f.grep, "grep", "", "only entries that match this regular expression; case counts if it has capitals")
	return target.Verb{Kind: target.Machine, Takes: target.Joined, Count: target.BeforeUnits}.Bind(o, cmd)
}

func (f logFlags) check(units []string) error {
	switch {
	case f.all && len(units) > 0:
		return errs.New(errs.Invalid, "cannot combine --all with the unit %s", units[0]).WithHint("leave one of them out")
	case f.follow && !f.until.IsZero():
		return errs.New(errs.Invalid, "cannot combine --follow with --until").WithHint("leave one of them out")
	}
	return nil
}

// plainWriter strips terminal control sequences from the text that it writes. It buffers until the end of each line, because a write
// may end in the middle of a character.
type plainWriter struct {
	to   io.Writer
	rest []byte
}

func (w *plainWriter) Write(p []byte) (int, error) {
	w.rest = append(w.rest, p...)
	end := bytes.LastIndexByte(w.rest, '\n') + 1
	if len(w.rest)-end > maxLine {
		end = len(w.rest)
	}
	_, err := io.WriteString(w.to, text.Plain(string(w.rest[:end])))
	w.rest = w.rest[end:]
	return len(p), err
}

// flush writes an unfinished last line, followed by a newline.
func (w *plainWriter) flush() {
	if len(w.rest) > 0 {
		fmt.Fprintln(w)
	}
}

// command returns the command line that reads the journal on a machine.
func (f logFlags) command(units []string) []string {
	q := journal.Query{Units: units, Grep: f.grep, Since: f.since, Until: f.until, Follow: f.follow, Lines: 100}
	if len(units) == 0 && !f.all {
		q.Units = []string{journal.Agent}
	}
	hasTimeRange := !q.Since.IsZero() || !q.Until.IsZero()
	searchesHistory := q.Grep != "" && !q.Follow
	if f.lines > 0 {
		q.Lines = int(f.lines)
	} else if hasTimeRange || searchesHistory {
		q.Lines = journal.All // Older versions of journalctl would filter only the last 100 entries.
	}
	return q.Text()
}

// sample returns one of the machines that a selector matches, or "".
func (t targets) sample(selector string) string {
	switch {
	case !t.many:
		return selector
	case len(t.running) > 0:
		return t.running[0]
	}
	return ""
}

// hintUnits warns about units that have no entries in a machine's journal, because journalctl would silently print nothing, or wait.
func hintUnits(ctx context.Context, c *session.Client, s render.Streams, machine string, units []string) {
	if machine == "" {
		return
	}
	for _, unit := range units {
		suggestion, unknown := journal.Machine{API: c.Machines, Name: machine}.Unknown(ctx, unit)
		if !unknown {
			continue
		}
		hint := "--all shows every unit"
		if suggestion != "" {
			hint = "did you mean " + suggestion + "?"
		}
		fmt.Fprintf(s.Err, "provisionr: no unit %s has written to the journal of %s; %s\n", unit, machine, hint)
	}
}
