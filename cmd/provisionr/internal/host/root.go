package host

import (
	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/usage"
	"github.com/provisionr/provisionr/server/provider"
)

// NewRoot returns the complete command line: the client commands of package cli and the commands of this package.
// Its servers can create providers of the given kinds.
func NewRoot(s render.Streams, kinds ...provider.Kind) *cobra.Command {
	root := cli.New(s, NewServer(s, kinds), NewDev(s, kinds))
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
