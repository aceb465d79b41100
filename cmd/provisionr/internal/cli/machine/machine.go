package machine

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/preview"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/findings"
)

// New returns the command `machine`.
func New(o *session.Options) *cobra.Command {
	return session.Group("machine", "Adopt, hold, reboot, replace or remove a machine",
		newAdopt(o), newUserData(o), newHold(o), newRelease(o), newReboot(o), newReplace(o), newRemove(o))
}

func newAdopt(o *session.Options) *cobra.Command {
	var address string
	cmd := &cobra.Command{
		Use:   "adopt SLOT --address ADDRESS",
		Short: "Print the command that joins an existing machine to a pool",
		Long: `Print the command that joins an existing machine to an empty slot of a pool with a static provider.

Run the printed command on the machine, which needs systemd and curl. It downloads a script from a
server, verified by its pinned key, and the script installs the agent. Keep the command secret: it
contains a one-time token, and the first host to run it gets the slot.

Until the machine has joined, you can run adopt again to print the same command.`,
		Example:           `  provisionr machine adopt db-1 --address 192.0.2.7 | ssh 192.0.2.7 sh`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			r, err := c.Machines.AdoptMachine(ctx, &provisionrv1.AdoptMachineRequest{Name: args[0], Address: address, RequestId: session.RequestID()})
			if err != nil {
				return err
			}
			// The line is meant for a shell, so it is never coloured or truncated.
			fmt.Fprintln(o.Streams.Out, r.GetCommand())
			fmt.Fprintf(o.Streams.Err, "run this line on the machine at %s: it joins as %s\n", r.GetMachine().GetStatus().GetAddress(), findings.Name(r.GetMachine()))
			return nil
		}),
	}
	cmd.Flags().StringVar(&address, "address", "", "the machine's address in its network (default: the recorded address)")
	return cmd
}

func newReboot(o *session.Options) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "reboot NAME",
		Short: "Reboot a machine",
		Long: `Reboot a machine, if its pool's safety.maxUnavailable allows it.

The command returns once the agent accepts the request. A machine that has not rebooted after ten
minutes is marked degraded.`,
		Example:           `  provisionr machine reboot web-2 --reason "a new kernel"`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			_, err := c.Machines.RebootMachine(ctx, &provisionrv1.RebootMachineRequest{Name: args[0], Reason: reason, RequestId: session.RequestID()})
			if err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "%s boots again\n", args[0])
			return nil
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the event log")
	return cmd
}

func newReplace(o *session.Options) *cobra.Command {
	var cancel, yes bool
	var reason string
	var f render.Output
	cmd := &cobra.Command{
		Use:   "replace NAME",
		Short: "Replace a machine within its pool's safety limits",
		Long: `Replace a machine with a new one of the same name. Its data is lost, except on kept disks.

Unlike "delete machine", which acts immediately, the replacement waits for the machine's turn.
Follow it with "provisionr rollout status".`,
		Example: `  provisionr machine replace web-2 --reason "its disk is slow"
  provisionr machine replace web-2 --cancel`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			if err := session.Confirm(ctx, o.Streams, yes || cancel, fmt.Sprintf("replace machine %s and lose its data, except on kept disks?", args[0])); err != nil {
				return err
			}
			r, err := c.Machines.ReplaceMachine(ctx, &provisionrv1.ReplaceMachineRequest{Name: args[0], Reason: reason, Cancel: cancel, RequestId: session.RequestID()})
			if err != nil {
				return err
			}
			return f.Message(o.Streams.Out, r, func() { fmt.Fprintln(o.Streams.Out, render.Clean(r.GetMessage())) })
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the event log")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel a replacement that has not started")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	f.Register(cmd, "text", "json", "yaml")
	return cmd
}

func newRemove(o *session.Options) *cobra.Command {
	var yes bool
	var f render.Output
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Shrink a pool by removing a specific machine",
		Long: `Shrink a pool by removing a specific machine. The machine is taken out of shared DNS names, runs
rollout.beforeLeaving, and is deleted. Its data is lost, except on kept disks.

Unlike "delete machine", this creates no replacement. To let Provisionr choose the machine, use
"provisionr scale".`,
		Example:           `  provisionr machine remove web-2`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			if !yes {
				plan, err := c.Machines.RemoveMachine(ctx, &provisionrv1.RemoveMachineRequest{Name: args[0], DryRun: true})
				if err != nil {
					return err
				}
				var question strings.Builder
				preview.Text{Full: true}.Losses(&question, []*provisionrv1.Change{{Kind: "machine", Name: args[0], Losses: plan.GetLosses()}})
				fmt.Fprintf(&question, "%s: remove it?", render.Clean(plan.GetMessage()))
				if err := session.Confirm(ctx, o.Streams, yes, question.String()); err != nil {
					return err
				}
			}
			r, err := c.Machines.RemoveMachine(ctx, &provisionrv1.RemoveMachineRequest{Name: args[0], RequestId: session.RequestID()})
			if err != nil {
				return err
			}
			return f.Message(o.Streams.Out, r, func() { fmt.Fprintln(o.Streams.Out, render.Clean(r.GetMessage())) })
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	f.Register(cmd, "text", "json", "yaml")
	return cmd
}
