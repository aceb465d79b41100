package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
)

func newReach(o *options) *cobra.Command {
	var list output
	var from, port string
	cmd := &cobra.Command{
		Use:   "reach [POOL]",
		Short: "Show which sources can reach which ports",
		Long: `Show which sources can reach which ports of one pool or all pools, and which firewall rule allows
it.

A source is a pool, a single machine (if rules treat it separately), network (other hosts in the
pool's network), vpn, outside, or an address from a rule. Closed ports are shown only with --port.`,
		Example: `  provisionr reach db
  provisionr reach db --from web --port 5432
  provisionr reach --from outside -o json`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("pools")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			req := &provisionrv1.ListReachRequest{From: from}
			if len(args) > 0 {
				req.To = args[0]
			}
			if port != "" {
				number, protocol, _ := strings.Cut(port, "/")
				n, err := strconv.ParseUint(number, 10, 16)
				if err != nil || n == 0 || protocol != "" && protocol != "tcp" && protocol != "udp" {
					return errs.New(errs.Invalid, "invalid port %q", port).WithHint("for example 5432 or 53/udp")
				}
				req.Port, req.Protocol = uint32(n), protocol
			}
			r, err := c.Pools.ListReach(ctx, req)
			if err != nil {
				return err
			}
			return reaches(r.Reaches).print(o.streams, list)
		}),
	}
	list.register(cmd, "table", "json", "yaml")
	cmd.Flags().StringVar(&from, "from", "", "source: a pool, a machine, network, vpn, outside, or an address")
	cmd.Flags().StringVar(&port, "port", "", "port, for example 5432 or 53/udp")
	return cmd
}

func reaches(all []*provisionrv1.Reach) view {
	v := view{kind: "open port", header: []string{"TO", "FROM", "PORTS", "OPEN", "RULE", "CLOUD"}, wide: 6, items: messages(all)}
	v.row = func(m proto.Message) []any {
		r := m.(*provisionrv1.Reach)
		ports := fmt.Sprintf("%s %d", r.Protocol, r.First)
		if r.Last != r.First {
			ports += fmt.Sprintf("-%d", r.Last)
		}
		open, rule := cell{"no", red}, cmp.Or(r.Rule, "none allows it")
		if r.Open {
			open = cell{"yes", green}
		}
		return []any{r.To, r.From, ports, open, rule, r.Cloud}
	}
	return v
}
