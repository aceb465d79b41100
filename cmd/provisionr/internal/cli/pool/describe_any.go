package pool

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/usage"
)

// describeAny returns `describe`, which hands targets without a leading kind to the subcommand for the kind of the first.
func describeAny(o *session.Options, pool, machine *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: "describe KIND NAME... | describe TARGET...", Short: "Show the details of pools or machines", Args: cobra.ArbitraryArgs,
		Example: `  provisionr describe pool/web
  provisionr describe web-1 web-2`,
		Annotations: pool.Annotations,
	}
	cmd.AddCommand(pool, machine)
	cmd.Flags().AddFlagSet(pool.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case target.Selects(cmd):
			return pool.RunE(cmd, args)
		case len(args) == 0:
			return cmd.Help()
		}
		return o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			lookup := target.NewResolver(c, cmd)
			names, err := lookup.Read(ctx, args)
			if err != nil {
				return err
			}
			first := names[0]
			if first.Kind == "" {
				if first.Kind = lookup.KindOf(ctx, first.Name); len(args) > 1 && !strings.Contains(args[0], "-") && lookup.Lacks(ctx, first.Name) {
					return usage.Unknown(cmd, first.Name)
				}
			}
			if first.Kind == target.Pool {
				return pool.RunE(cmd, args)
			}
			return machine.RunE(cmd, args)
		})(cmd, args)
	}
	return cmd
}
