package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewProvider returns the command `provider`.
func NewProvider(o *session.Options) *cobra.Command {
	return session.Group("provider", "Manage providers", newProviderCheck(o), newProviderLost(o), newProviderPolicy(o))
}

// newProviderLost returns the command `provider lost`. Unless --yes is set, it first makes a dry run to show which machines would be
// given up.
func newProviderLost(o *session.Options) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "lost NAME",
		Short: "Declare the machines of a permanently unreachable provider lost",
		Long: `Declare a provider's machines lost when its server or its credentials are permanently gone. The
command fails while the provider still responds.

The machines are marked as gone without the provider's confirmation, and their disks count as lost.
To get replacements, give the Provider a new owner or working credentials, or move the pools to
another provider. If the provider comes back, the lost machines are deleted, except that those with the only copy
of a pool's data wait for your approval.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: object.CompleteNames(o, "providers"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			req := &provisionrv1.LoseProviderRequest{Name: args[0], RequestId: session.RequestID()}
			if !yes {
				req.DryRun = true
				r, err := c.Infra.LoseProvider(ctx, req)
				if err != nil {
					return err
				}
				fmt.Fprintf(o.Streams.Err, "provider %s does not answer: %s\n", args[0], r.GetReason())
				if len(r.GetMachines()) > 0 {
					fmt.Fprintf(o.Streams.Err, "lost with it: %s\n", strings.Join(r.GetMachines(), ", "))
				}
				question := fmt.Sprintf("give up %s, with their disks?", text.Count(len(r.GetMachines()), "machine"))
				if err := session.Confirm(ctx, o.Streams, yes, question); err != nil {
					return err
				}
				req.DryRun = false
			}
			r, err := c.Infra.LoseProvider(ctx, req)
			if err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "gave up %s of provider %s\n", text.Count(len(r.GetMachines()), "machine"), args[0])
			return nil
		}),
	}
	session.RegisterYes(cmd, &yes)
	return cmd
}
