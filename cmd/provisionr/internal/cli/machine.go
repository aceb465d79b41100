package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/findings"
)

func newMachine(o *options) *cobra.Command {
	return group("machine", "Adopt, reboot, replace or remove a machine", newAdopt(o), newUserData(o), newReboot(o), newReplace(o), newRemove(o))
}

func newAdopt(o *options) *cobra.Command {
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
		ValidArgsFunction: o.completeNames(resourceOf("machines")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			r, err := c.Machines.AdoptMachine(ctx, &provisionrv1.AdoptMachineRequest{Name: args[0], Address: address, RequestId: requestID()})
			if err != nil {
				return err
			}
			// The line is meant for a shell, so it is never coloured or truncated.
			fmt.Fprintln(o.streams.Out, r.GetCommand())
			fmt.Fprintf(o.streams.Err, "run this line on the machine at %s: it joins as %s\n", r.GetMachine().GetStatus().GetAddress(), findings.Name(r.GetMachine()))
			return nil
		}),
	}
	cmd.Flags().StringVar(&address, "address", "", "the machine's address in its network (default: the recorded address)")
	return cmd
}

func newReboot(o *options) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "reboot NAME",
		Short: "Reboot a machine",
		Long: `Reboot a machine, if its pool's safety.maxUnavailable allows it.

The command returns once the agent accepts the request. A machine that has not rebooted after ten
minutes is marked degraded.`,
		Example:           `  provisionr machine reboot web-2 --reason "a new kernel"`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("machines")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			_, err := c.Machines.RebootMachine(ctx, &provisionrv1.RebootMachineRequest{Name: args[0], Reason: reason, RequestId: requestID()})
			if err != nil {
				return err
			}
			fmt.Fprintf(o.streams.Out, "%s boots again\n", args[0])
			return nil
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the event log")
	return cmd
}

func newReplace(o *options) *cobra.Command {
	var cancel, yes bool
	var reason string
	var f output
	cmd := &cobra.Command{
		Use:   "replace NAME",
		Short: "Replace a machine within its pool's safety limits",
		Long: `Replace a machine with a new one of the same name. Its data is lost, except on kept disks.

Unlike "delete machine", which acts immediately, the replacement waits for the machine's turn.
Follow it with "provisionr rollout status".`,
		Example: `  provisionr machine replace web-2 --reason "its disk is slow"
  provisionr machine replace web-2 --cancel`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("machines")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			if err := Confirm(ctx, o.streams, yes || cancel, fmt.Sprintf("replace machine %s and lose its data, except on kept disks?", args[0])); err != nil {
				return err
			}
			r, err := c.Machines.ReplaceMachine(ctx, &provisionrv1.ReplaceMachineRequest{Name: args[0], Reason: reason, Cancel: cancel, RequestId: requestID()})
			if err != nil {
				return err
			}
			return f.message(o.streams.Out, r, func() { fmt.Fprintln(o.streams.Out, clean(r.GetMessage())) })
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the event log")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel a replacement that has not started")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	f.register(cmd, "text", "json", "yaml")
	return cmd
}

func newRemove(o *options) *cobra.Command {
	var yes bool
	var f output
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Shrink a pool by removing a specific machine",
		Long: `Shrink a pool by removing a specific machine. The machine is taken out of shared DNS names, runs
rollout.beforeLeaving, and is deleted. Its data is lost, except on kept disks.

Unlike "delete machine", this creates no replacement. To let Provisionr choose the machine, use
"provisionr scale".`,
		Example:           `  provisionr machine remove web-2`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("machines")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			if !yes {
				plan, err := c.Machines.RemoveMachine(ctx, &provisionrv1.RemoveMachineRequest{Name: args[0], DryRun: true})
				if err != nil {
					return err
				}
				var question strings.Builder
				planText{full: true}.losses(&question, []*provisionrv1.Change{{Kind: "machine", Name: args[0], Losses: plan.GetLosses()}})
				fmt.Fprintf(&question, "%s: remove it?", clean(plan.GetMessage()))
				if err := Confirm(ctx, o.streams, yes, question.String()); err != nil {
					return err
				}
			}
			r, err := c.Machines.RemoveMachine(ctx, &provisionrv1.RemoveMachineRequest{Name: args[0], RequestId: requestID()})
			if err != nil {
				return err
			}
			return f.message(o.streams.Out, r, func() { fmt.Fprintln(o.streams.Out, clean(r.GetMessage())) })
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	f.register(cmd, "text", "json", "yaml")
	return cmd
}
