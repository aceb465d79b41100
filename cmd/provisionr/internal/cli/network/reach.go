package network

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewReach returns the command `reach`.
func NewReach(o *session.Options) *cobra.Command {
	var list render.Output
	var from, port string
	cmd := &cobra.Command{
		Use:   "reach [POOL]",
		Short: "Show which sources the firewall rules allow to which ports",
		Long: `Show which sources the firewall rules allow to which ports of one pool or all pools, and which rule
decides. No connection is tried, so another firewall on a machine may still block an allowed port.
The proof peer.ports, which verify shows, tries the ports. A warning here says if it has failed.

A source is a pool, a single machine (if rules treat it separately), network (other hosts in the
pool's network), vpn, outside, or an address from a rule. Blocked ports are shown only with --port.`,
		Example: `  provisionr reach db
  provisionr reach db --from web --port 5432
  provisionr reach --from outside -o json`,
		ValidArgsFunction: object.CompleteNames(o, "pools"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			req := &provisionrv1.ListReachRequest{From: strings.TrimPrefix(strings.TrimPrefix(from, "pool/"), "machine/")}
			if len(args) > 0 {
				req.To = args[0]
			}
			if port != "" {
				number, protocol, _ := strings.Cut(port, "/")
				n, err := strconv.ParseUint(number, 10, 16)
				validProtocol := protocol == "" || protocol == "tcp" || protocol == "udp"
				if err != nil || n == 0 || !validProtocol {
					return errs.New(errs.Invalid, "invalid port %q", port).WithHint("for example 5432 or 53/udp")
				}
				req.Port, req.Protocol = uint32(n), protocol
			}
			r, err := c.Pools.ListReach(ctx, req)
			if err != nil {
				return err
			}
			// An error is ignored, because the list is only used for warnings.
			machines, _ := c.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{Pool: req.To})
			warnOfHolds(o.Streams.Err, machines.GetMachines())
			warnOfCutPorts(o.Streams.Err, machines.GetMachines())
			return reachView(r.Reaches).Print(o.Streams, list)
		}),
	}
	list.Register(cmd, "table", "json", "yaml")
	cmd.Flags().StringVar(&from, "from", "", "source: a pool, a machine, network, vpn, outside, or an address")
	cmd.Flags().StringVar(&port, "port", "", "port, for example 5432 or 53/udp")
	return target.Verb{Kind: target.Pool, Optional: true}.Bind(o, cmd)
}

// warnOfHolds warns about each machine that an operator has put on hold (maintenance mode). The agent of such a machine applies no
// changes, so its firewall may differ from the rules that `reach` shows.
func warnOfHolds(w io.Writer, machines []*provisionrv1.Machine) {
	for _, m := range machines {
		if name, hold := findings.Name(m), m.GetStatus().GetHold(); hold != nil {
			fmt.Fprintf(w, "warning: %s is held, so its firewall may differ until `%s`\n", name, findings.HoldRemedy(name, hold).GetCommand())
		}
	}
}

// warnOfCutPorts warns about the machines on which a port that the rules allow has been found blocked.
func warnOfCutPorts(w io.Writer, machines []*provisionrv1.Machine) {
	isCut := func(f *provisionrv1.Failure) bool { return f.GetSubject() == agentv1.Proof_PEER_PORTS.Assumption() }
	var names []string
	for _, m := range machines {
		if isCut(m.GetStatus().GetFailure()) || slices.ContainsFunc(m.GetStatus().GetWarnings(), isCut) {
			names = append(names, findings.Name(m))
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(w, "warning: something else blocks an allowed port on %s: see `provisionr why %s`\n", text.Few(names), names[0])
	}
}

func reachView(all []*provisionrv1.Reach) render.View {
	v := render.View{Kind: "allowed port", Header: []string{"TO", "FROM", "PORTS", "ALLOWED", "RULE", "CLOUD"}, Wide: 6, Items: render.Messages(all)}
	v.Row = func(m proto.Message) []any {
		r := m.(*provisionrv1.Reach)
		ports := fmt.Sprintf("%s %d", r.Protocol, r.First)
		if r.First == 0 {
			ports = "protocol " + r.Protocol
		}
		if r.Last != r.First {
			ports += fmt.Sprintf("-%d", r.Last)
		}
		open, rule := render.Cell{Text: "no", Style: render.Red}, cmp.Or(r.Rule, "none allows it")
		if r.Open {
			open = render.Cell{Text: "yes", Style: render.Green}
		}
		return []any{r.To, r.From, ports, open, rule, r.Cloud}
	}
	return v
}
