package network

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewDNS returns the command `dns`.
func NewDNS(o *session.Options) *cobra.Command {
	var (
		f    render.Output
		zone string
	)
	records := &cobra.Command{
		Use:   "records",
		Short: "List all DNS records",
		Args:  cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, c *session.Client, _ []string) error {
			r, err := c.Infra.ListRecords(ctx, &provisionrv1.ListRecordsRequest{Zone: zone})
			if err != nil {
				return err
			}
			return render.List(o.Streams, f, object.Kind("records").View(), r.Records)
		}),
	}
	f.Register(records)
	records.Flags().StringVar(&zone, "zone", "", "only the zone with this domain")
	cmd := session.Group("dns", "Inspect DNS records and manage DNSSEC keys",
		records, newZoneKeys(o), newDS(o), newRollKey(o), newActivateKey(o))
	cmd.Long = cmd.Short + ". ORIGIN is a zone's domain."
	return cmd
}
