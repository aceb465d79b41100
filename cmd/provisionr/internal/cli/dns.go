package cli

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func newDNS(o *options) *cobra.Command {
	var (
		f    output
		zone string
	)
	records := &cobra.Command{
		Use:   "records",
		Short: "List all DNS records",
		Args:  cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			r, err := c.Infra.ListRecords(ctx, &provisionrv1.ListRecordsRequest{Zone: zone})
			if err != nil {
				return err
			}
			v := view{kind: "record", wide: 4, name: func(m proto.Message) string { return m.(*provisionrv1.Record).GetName() },
				header: []string{"NAME", "TTL", "TYPE", "DATA", "ZONE"},
				row: rowOf(func(r *provisionrv1.Record) []any {
					return []any{r.GetName(), dec(r.GetTtl()), r.GetType(), r.GetData(), r.GetZone()}
				})}
			v.items = messages(r.Records)
			return v.print(o.streams, f)
		}),
	}
	f.register(records)
	records.Flags().StringVar(&zone, "zone", "", "only the zone with this domain")
	return group("dns", "Inspect DNS records and manage DNSSEC keys",
		records, newZoneKeys(o), newDS(o), newRollKey(o), newActivateKey(o))
}
