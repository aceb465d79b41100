package machine

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// newHold returns the command `machine hold`. A hold is a maintenance mode, in which Provisionr keeps checking a machine
// but does not repair, change or replace it. Bind calls RunE once for each selected machine, with its name in args[0].
func newHold(o *session.Options) *cobra.Command {
	var reason string
	var duration time.Duration
	var force, autoRelease bool
	var f render.Output
	cmd := &cobra.Command{
		Use:   "hold TARGET... --reason REASON",
		Short: "Keep Provisionr from repairing or changing a machine for a while",
		Long: `Hold a machine for maintenance. Its agent repairs nothing, and nothing automatic reboots, restarts,
replaces or removes it, even if it is powered off. Its proofs go on, so it leaves its pool's DNS
names when a service stops. It counts against safety.maxUnavailable.

The hold ends with "provisionr machine release". The agent then undoes whatever differs from the
manifest. When its time is up, the hold stays and is reported as overdue, unless --auto-release
makes it end by itself. To extend a hold, run this command again.

A change that waits for the hold's end fails no proof. Afterwards, the deadlines for a silent machine
start again, and one that is still down a minute later is reported.`,
		Example:           `  provisionr machine hold db-1 --reason "checking the file system" --for 2h`,
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			m, err := c.Machines.HoldMachine(ctx, &provisionrv1.HoldMachineRequest{
				Name: args[0], Reason: reason, Duration: durationpb.New(duration), Force: force, AutoRelease: autoRelease,
				RequestId: session.RequestID(),
			})
			if err != nil {
				return err
			}
			return f.Message(o.Streams.Out, m, func() { fmt.Fprintln(o.Streams.Out, describeHold(m)) })
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "what is being done, for others to see (required)")
	cmd.Flags().DurationVar(&duration, "for", time.Hour, "how long the work is expected to take from now, at most 168h")
	cmd.Flags().BoolVar(&autoRelease, "auto-release", false, "end the hold when its time is up, which reverts changes made by hand")
	cmd.Flags().BoolVar(&force, "force", false, "hold it even beyond safety.maxUnavailable, or while a run works on it")
	f.Register(cmd, "text", "json", "yaml")
	return target.Verb{Kind: target.Machine, Takes: target.Each}.Bind(o, cmd)
}

func newRelease(o *session.Options) *cobra.Command {
	var f render.Output
	cmd := &cobra.Command{
		Use:               "release TARGET...",
		Short:             "End the hold of a machine",
		Long:              "End the hold of a machine. Its agent undoes whatever differs from the manifest, and changes that waited go on.",
		Example:           `  provisionr machine release db-1`,
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			m, err := c.Machines.HoldMachine(ctx, &provisionrv1.HoldMachineRequest{Name: args[0], Release: true, RequestId: session.RequestID()})
			if err != nil {
				return err
			}
			return f.Message(o.Streams.Out, m, func() {
				// The machine is released even if its pool cannot be read.
				pool, _ := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: m.GetSpec().GetPool()})
				fmt.Fprintln(o.Streams.Out, describeHold(m)+findings.ExpiryClause(pool, time.Now()))
			})
		}),
	}
	f.Register(cmd, "text", "json", "yaml")
	return target.Verb{Kind: target.Machine, Takes: target.Each}.Bind(o, cmd)
}

func describeHold(m *provisionrv1.Machine) string {
	if hold := m.GetStatus().GetHold(); hold != nil {
		return render.Clean(findings.HoldLine(findings.Name(m), hold))
	}
	return findings.Name(m) + " is released: its agent enforces the manifest"
}
