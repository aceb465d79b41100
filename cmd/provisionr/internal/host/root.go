package host

import (
	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/server/provider"
)

// NewRoot returns the complete command line: the client commands of package cli and the commands of this package.
// Its servers can create providers of the given kinds.
func NewRoot(s render.Streams, kinds ...provider.Kind) *cobra.Command {
	return cli.New(s, newServer(s, kinds), newDev(s, kinds))
}
