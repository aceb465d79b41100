package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// newTestNotice returns the command `cluster test-notice`. A notice is a notification, and a target is its destination, such as a
// webhook. The command calls each server separately, because each has its own targets and any of them can become the leader.
func newTestNotice(o *session.Options) *cobra.Command {
	var f render.Output
	cmd := &cobra.Command{
		Use:   "test-notice [SERVER...]",
		Short: "Send a test notice to the servers' notification targets",
		Long: `Make the named servers, or all servers, send a test notice to each of their --notify targets, and show what each target said.

Every server has its own targets, and any of them may come to lead. The exit code is 1 if a server cannot be reached or has no
target, or if a target does not accept the notice. With -o json there is one object for each server.`,
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			return eachServer(ctx, c, args, func(_ string, server provisionrv1.ClusterServiceClient) error {
				r, err := server.SendTestNotice(ctx, &provisionrv1.SendTestNoticeRequest{})
				if err != nil {
					return err
				}
				if f.Format == "yaml" {
					fmt.Fprintln(o.Streams.Out, "---")
				}
				return errors.Join(f.Message(o.Streams.Out, r, func() { printDeliveries(o.Streams.Out, r) }), checkDelivered(r))
			})
		}),
	}
	f.Register(cmd, "text", "json", "yaml")
	return cmd
}

func printDeliveries(out io.Writer, r *provisionrv1.SendTestNoticeResponse) {
	for _, d := range r.GetDeliveries() {
		result := "accepted"
		if d.GetError() != "" {
			result = "failed: " + d.GetError()
		}
		fmt.Fprintln(out, render.Clean(fmt.Sprintf("%s: %s (%s): %s", r.GetServer(), d.GetTarget(), d.GetFormat(), result)))
		if d.GetHint() != "" {
			fmt.Fprintf(out, "  %s\n", render.Clean(d.GetHint()))
		}
	}
}

// checkDelivered returns an error unless a server has targets and all of them accepted the notice.
func checkDelivered(r *provisionrv1.SendTestNoticeResponse) error {
	if len(r.GetDeliveries()) == 0 {
		return errs.New(errs.Conflict, "it has no notification target").WithHint("start it with --notify")
	}
	failed := 0
	for _, d := range r.GetDeliveries() {
		if d.GetError() != "" {
			failed++
		}
	}
	if failed > 0 {
		return errs.New(errs.Conflict, "%s did not accept the notice", text.Count(failed, "target"))
	}
	return nil
}
