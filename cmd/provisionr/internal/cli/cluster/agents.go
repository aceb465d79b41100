package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewAgents returns the command `agents`.
func NewAgents(o *session.Options) *cobra.Command {
	return session.Group("agents", "Manage the agents on machines", newAgentsUpgrade(o))
}

func newAgentsUpgrade(o *session.Options) *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "upgrade SELECTOR",
		Short: "Upgrade agents to the version that the servers provide",
		Long: `Upgrade agents to the version that the servers provide. Select one machine (by slot, FQDN or ID), a
pool (pool/NAME) or every machine (all).

Each pool is upgraded one machine at a time. If a new agent fails to reconnect, that machine rolls
back, the upgrade stops, and the exit code is 1.`,
		Example:           `  provisionr agents upgrade pool/web`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			return runUpgrade(ctx, c, o.Streams, args[0], timeout)
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 3*time.Minute, "how long to wait for each agent to reconnect")
	return cmd
}

func runUpgrade(ctx context.Context, c *session.Client, s render.Streams, selector string, timeout time.Duration) error {
	stream, err := c.Machines.UpgradeAgents(ctx, &provisionrv1.UpgradeAgentsRequest{Selector: selector, Timeout: durationpb.New(timeout)})
	if err != nil {
		return err
	}
	on := render.Colours(s.Out)
	failed := false
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			if failed {
				return session.ExitError
			}
			return nil
		}
		if err != nil {
			return err
		}
		switch m.State {
		case "failed":
			failed = true
			fmt.Fprintln(s.Out, render.Red.Paint(fmt.Sprintf("%s: failed: %s", render.Clean(m.Machine), render.Clean(m.Error)), on))
		case "current":
			fmt.Fprintf(s.Out, "%s: has it already (%s)\n", render.Clean(m.Machine), render.Clean(m.Version))
		default:
			fmt.Fprintln(s.Out, render.Green.Paint(fmt.Sprintf("%s: %s (%s)", render.Clean(m.Machine), render.Clean(m.State), render.Clean(m.Version)), on))
		}
	}
}
