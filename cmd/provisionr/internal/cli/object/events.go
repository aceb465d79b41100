package object

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
)

type eventFlags struct {
	output  render.Output
	follow  bool
	pool    string
	machine string
	after   uint64
	limit   uint32
}

// NewEvents returns the command `events`.
func NewEvents(o *session.Options) *cobra.Command {
	var f eventFlags
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Show the event log",
		Args:  cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, c *session.Client, _ []string) error {
			return runEvents(ctx, c, o.Streams, f)
		}),
	}
	f.output.Register(cmd, "text", "json")
	flags := cmd.Flags()
	flags.BoolVarP(&f.follow, "follow", "F", false, "stream new events until Ctrl-C")
	flags.StringVar(&f.pool, "pool", "", "only events for this pool")
	flags.StringVar(&f.machine, "machine", "", "only events for this machine")
	flags.Uint64Var(&f.after, "after", 0, "only after this log index")
	flags.Uint32Var(&f.limit, "limit", 100, "show at most this many past events")
	return cmd
}

func runEvents(ctx context.Context, c *session.Client, s render.Streams, f eventFlags) error {
	request := &provisionrv1.ListEventsRequest{Pool: f.pool, Machine: f.machine, After: f.after, Limit: f.limit}
	if !f.follow {
		response, err := c.Events.ListEvents(ctx, request)
		if err != nil {
			return err
		}
		for _, e := range response.Events {
			if err := WriteEvent(s.Out, f.output.Format, e); err != nil {
				return err
			}
		}
		return nil
	}
	for {
		err := followEvents(ctx, c, s.Out, f.output.Format, request)
		if ctx.Err() != nil {
			return session.ExitInterrupted
		}
		if !errors.Is(err, io.EOF) && !errs.Is(errs.FromRPC(err), errs.Unavailable) {
			return err
		}
		// The connection was lost. Resume after the last event received.
		session.Pause(ctx, time.Second)
	}
}

// followEvents streams events, and records the position to resume from in the request.
func followEvents(ctx context.Context, c *session.Client, w io.Writer, format string, request *provisionrv1.ListEventsRequest) error {
	stream, err := c.Events.WatchEvents(ctx, request)
	if err != nil {
		return err
	}
	for {
		e, err := stream.Recv()
		if err != nil {
			return err
		}
		request.After = max(request.After, e.GetVersion().GetIndex())
		if err := WriteEvent(w, format, e); err != nil {
			return err
		}
	}
}

// WriteEvent prints an event as a line, or as JSON.
func WriteEvent(w io.Writer, format string, e *provisionrv1.Event) error {
	if format == "json" {
		return render.WriteJSON(w, e)
	}
	on := render.Colours(w)
	reason := e.GetReason()
	if e.GetWarning() {
		reason = render.Red.Paint(reason, on)
	}
	line := fmt.Sprintf("%s %s %s: %s", e.GetTime().AsTime().Local().Format("2006-01-02 15:04:05"), render.OrDash(render.EventSubject(e)), reason, render.Clean(render.EventText(e)))
	// Some messages name the caller themselves.
	if by := e.GetCaller().GetName(); by != "" && !strings.HasSuffix(line, " by "+by) {
		line += render.Dim.Paint(" by "+by, on)
	}
	_, err := fmt.Fprintln(w, line)
	return err
}
