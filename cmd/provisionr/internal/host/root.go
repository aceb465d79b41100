package host

import (
	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/usage"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider"
)

// NewRoot returns the complete command line: the client commands of package cli and the commands of this package.
// Its servers can create providers of the given kinds.
func NewRoot(s render.Streams, kinds ...provider.Kind) *cobra.Command {
	root := cli.New(s, newServer(s, kinds), newDev(s, kinds))
	for _, cmd := range root.Commands() {
		if cmd.Name() == "cluster" {
			for _, alias := range clusterAliases(s, kinds) {
				usage.Apply(alias)
				cmd.AddCommand(alias)
			}
		}
	}
	return root
}

// aliasOf begins the description of an alias. The command reference recognises aliases by it.
const aliasOf = "Alias of "

// clusterAliases returns `cluster init`, `cluster join` and `cluster recover`, the names that version 0.2.0 used for forms of `server`.
// They are hidden commands, because Cobra's own aliases cannot have another parent or other flags.
func clusterAliases(s render.Streams, kinds []provider.Kind) []*cobra.Command {
	alias := func(cmd *cobra.Command, meaning string) *cobra.Command {
		cmd.Hidden, cmd.Short, cmd.Long = true, aliasOf+meaning, ""
		return cmd
	}
	return []*cobra.Command{
		alias(newInit(s, kinds), `"provisionr server --bootstrap"`),
		alias(newJoin(s, kinds), `"provisionr server --join TOKEN --join-address HOST:PORT", with --token in place of --join`),
		alias(newRecover(s), `"provisionr server recover"`),
	}
}

func newInit(s render.Streams, kinds []provider.Kind) *cobra.Command {
	f := &serverFlags{kinds: kinds, bootstrap: true}
	return f.register(&cobra.Command{
		Use:  "init",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context(), s) },
	})
}

func newJoin(s render.Streams, kinds []provider.Kind) *cobra.Command {
	f := &serverFlags{kinds: kinds}
	cmd := f.register(&cobra.Command{
		Use:  "join HOST:PORT",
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
