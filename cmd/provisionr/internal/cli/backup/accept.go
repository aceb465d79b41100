package backup

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/machine"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/machine/backupop"
)

// newAccept returns the command `backup accept`.
//
// When a backup (a restic snapshot) has far less data than an earlier backup, the machine's agent marks it as suspect, because data may
// have been lost. Restores and drills (test restores) do not choose a suspect snapshot by themselves. If the data was deleted on
// purpose, this command clears the mark by running `provisionr-agent backup accept` on the machine.
func newAccept(o *session.Options) *cobra.Command {
	return target.Verb{Kind: target.Machine, Takes: target.One}.Bind(o, &cobra.Command{
		Use: "accept MACHINE", Short: "Confirm that a machine's data has shrunk on purpose",
		Long: `Confirm that a machine's data has shrunk on purpose. Its latest snapshot is then no longer suspect, so restores, drills and
new machines take it. The last snapshot before the data shrank is still kept for its 30 days.`,
		Example: "  provisionr backup accept db-1", ValidArgsFunction: object.CompleteNames(o, "machines"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			return machine.Exec(ctx, c, o.Streams, args[0], backupop.Op{Action: backupop.Accept}.Command(), time.Hour)
		}),
	})
}
