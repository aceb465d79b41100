package host

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/server/cluster"
	"github.com/provisionr/provisionr/server/cluster/hosting"
)

// newReleaseHost returns the hidden command `server release-host`, which the package's preremove script runs. The cleanup cannot wait
// until the package is purged, because the binary has been deleted by then.
func newReleaseHost() *cobra.Command {
	var data string
	cmd := &cobra.Command{
		Use:   "release-host",
		Short: "Remove a stopped server's bridges, rules, cgroups and kernel settings, unless it has machines or kept disks",
		Long: `Remove a stopped server's bridges, rules, cgroups and kernel settings, unless it has machines or kept disks.
The package runs this command when it is removed.`,
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			identity := filepath.Join(data, "identity", "member.json")
			if !exists(identity) {
				return nil
			}
			id, err := clusterOf(identity)
			if err != nil {
				return err
			}
			unlock, err := cluster.Lock(data)
			if err != nil {
				return err
			}
			defer unlock()
			return hosting.Release(cmd.Context(), data, id)
		},
	}
	cmd.Flags().StringVar(&data, "data", "/var/lib/provisionr", "data directory")
	return cmd
}
