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
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewAgents returns the command `agents`.
func NewAgents(o *session.Options) *cobra.Command {
	return session.Group("agents", "Manage the agents on machines", newAgentsUpgrade(o))
}

func newAgentsUpgrade(o *session.Options) *cobra.Command {
	var timeout time.Duration
	var full bool
	cmd := &cobra.Command{
		Use:   "upgrade TARGET...",
		Short: "Upgrade agents to the version that the servers provide",
		Long: `Upgrade agents to the version that the servers provide. Name machines, pools, or all.

Each pool is upgraded one machine at a time. If a new agent fails to reconnect, that machine rolls
back, the upgrade stops, and the exit code is 1.`,
		Example:           `  provisionr agents upgrade pool/web`,
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			return runUpgrade(ctx, c, o.Streams, args[0], timeout, full)
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 3*time.Minute, "how long to wait for each agent to reconnect")
	render.RegisterFull(cmd, &full)
	return target.Verb{Kind: target.Machine, Takes: target.Joined}.Bind(o, cmd)
}

// runUpgrade asks the servers to upgrade the selected agents, and prints the results. selector is a comma-separated list.
func runUpgrade(ctx context.Context, c *session.Client, s render.Streams, selector string, timeout time.Duration, full bool) error {
	one, several := target.Selectors(selector)
	stream, err := c.Machines.UpgradeAgents(ctx, &provisionrv1.UpgradeAgentsRequest{Selector: one, Selectors: several, Timeout: durationpb.New(timeout)})
	if err != nil {
		return err
	}
	header, _ := stream.Header() // Recv reports errors.
	if slots := header.Get("provisionr-left-out"); len(slots) > 0 {
		fmt.Fprintf(s.Err, "%s: left out, because no agent runs there now\n", render.Clean(fold.Names(slots)))
	}
	report := startUpgradeReport(s.Out, countSelected(ctx, c, selector), full)
	defer report.finish()
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			if report.counts["failed"] > 0 {
				return session.ExitError
			}
			report.total = len(report.results) // The estimate included the machines that were left out.
			return nil
		}
		if err != nil {
			return err
		}
		report.add(m)
	}
}
