package host

import (
	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider"
)

// NewRoot returns the complete command line: the client commands of package cli and the commands of this package.
// Its servers can create providers of the given kinds.
func NewRoot(s render.Streams, kinds ...provider.Kind) *cobra.Command {
	root := cli.New(s, NewServer(s, kinds), NewDev(s, kinds))
	for _, cmd := range root.Commands() {
		if cmd.Name() == "cluster" {
			cmd.AddCommand(newInit(s, kinds), newJoin(s, kinds), newRecover(s))
		}
	}
	return root
}

func newInit(s render.Streams, kinds []provider.Kind) *cobra.Command {
	f := &serverFlags{kinds: kinds, bootstrap: true}
	return f.register(&cobra.Command{
		Use:   "init",
		Short: "Create a cluster and run its first server",
		Long:  `Create a cluster and run its first server until it is stopped. This is the same as "provisionr server --bootstrap".`,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context(), s) },
	})
}

func newJoin(s render.Streams, kinds []provider.Kind) *cobra.Command {
	f := &serverFlags{kinds: kinds}
	cmd := f.register(&cobra.Command{
		Use:   "join HOST:PORT",
		Short: "Join a cluster and run one more server",
		Long: `Join the cluster of the server whose API is at HOST:PORT, and run until stopped. This is the same as
"provisionr server --join TOKEN --join-address HOST:PORT".`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.joinAddress = args[0]; f.token() == "" && !f.joined() {
				return errs.New(errs.Invalid, "cannot join without a token").
					WithHint("create one with `provisionr cluster join-token` and pass it with --token or PROVISIONR_JOIN_TOKEN")
			}
			return f.run(cmd.Context(), s)
		},
	})
	cmd.Flags().StringVar(&f.joinToken, "token", "", "token from \"provisionr cluster join-token\" (PROVISIONR_JOIN_TOKEN)")
	return cmd
}
