package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func newProvider(o *options) *cobra.Command {
	return group("provider", "Manage providers", newProviderLost(o))
}

func newProviderLost(o *options) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "lost NAME",
		Short: "Declare the machines of a permanently unreachable provider lost",
		Long: `Declare a provider's machines lost when its server or its credentials are permanently gone. The
command fails while the provider still responds.

The machines are marked as gone without the provider's confirmation, and their disks count as lost.
To get replacements, give the Provider a new owner or working credentials, or move the pools to
another provider. If the provider comes back, the lost machines are deleted immediately.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("providers")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			req := &provisionrv1.LoseProviderRequest{Name: args[0], RequestId: requestID()}
			if !yes {
				req.DryRun = true
				r, err := c.Infra.LoseProvider(ctx, req)
				if err != nil {
					return err
				}
				fmt.Fprintf(o.streams.Err, "provider %s does not answer: %s\n", args[0], r.GetReason())
				if len(r.GetMachines()) > 0 {
					fmt.Fprintf(o.streams.Err, "lost with it: %s\n", strings.Join(r.GetMachines(), ", "))
				}
				if err := Confirm(ctx, o.streams, yes, fmt.Sprintf("give up %s, with their disks?", counted(len(r.GetMachines()), "machine"))); err != nil {
					return err
				}
				req.DryRun = false
			}
			r, err := c.Infra.LoseProvider(ctx, req)
			if err != nil {
				return err
			}
			fmt.Fprintf(o.streams.Out, "gave up %s of provider %s\n", counted(len(r.GetMachines()), "machine"), args[0])
			return nil
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	return cmd
}
