package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func newAudit(o *options) *cobra.Command {
	return group("audit", "Search, export and verify the audit trail, or compare the records with the providers",
		newAuditCloud(o), newAuditTrail(o), newAuditExport(o), newAuditVerify(o))
}

func newAuditCloud(o *options) *cobra.Command {
	var f output
	cmd := &cobra.Command{
		Use:   "cloud [PROVIDER...]",
		Short: "Find orphaned and missing instances, and altered firewall groups",
		Long: `Compare the instances that carry this cluster's tag with the cluster's machine records.

  matched    the instance has a record
  expected   the machine is being launched or was just deleted
  orphan     the instance has no record; it will be deleted after a grace period
  missing    the record has no instance; the machine will be replaced
  kept       a disk that is kept for its slot's next machine
  altered    a firewall group has an extra rule or lacks one; it will be corrected within ten minutes

The exit code is 1 if anything is orphaned, missing or altered, or if a provider's listing is incomplete.`,
		ValidArgsFunction: o.completeNames(resourceOf("providers")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			return runAudit(ctx, c, o.streams, f, args)
		}),
	}
	f.register(cmd, "table", "json", "yaml")
	return cmd
}

func runAudit(ctx context.Context, c *client, s Streams, f output, names []string) error {
	if len(names) == 0 {
		r, err := c.Infra.ListProviders(ctx, &provisionrv1.ListInfraRequest{})
		if err != nil {
			return err
		}
		for _, p := range r.GetProviders() {
			names = append(names, p.GetMetadata().GetName())
		}
	}
	v := auditView()
	counts := map[string]int{}
	var failed []error
	for _, name := range names {
		r, err := c.Infra.AuditProvider(ctx, &provisionrv1.AuditProviderRequest{Name: name})
		if err != nil {
			failed = append(failed, err)
			continue
		}
		for _, e := range r.GetEntries() {
			counts[e.GetVerdict()]++
			v.items = append(v.items, e)
		}
	}
	if err := v.print(s, f); err != nil {
		return err
	}
	if len(failed) > 0 {
		return errors.Join(failed...)
	}
	if f.format == "table" && len(v.items) > 0 {
		fmt.Fprintf(s.Out, "%d matched, %d expected, %d missing, %s\n", counts["matched"], counts["expected"], counts["missing"], counted(counts["orphan"], "orphan"))
		if n := counts["altered"]; n > 0 {
			fmt.Fprintf(s.Out, "%s altered\n", counted(n, "firewall rule"))
		}
	}
	if counts["orphan"]+counts["missing"]+counts["altered"] > 0 {
		return exitError
	}
	return nil
}

func auditView() view {
	return view{kind: "instance", wide: 7,
		name:   func(m proto.Message) string { return m.(*provisionrv1.AuditEntry).GetMachine() },
		header: []string{"MACHINE", "SLOT", "PHASE", "INSTANCE", "STATE", "ADDRESS", "VERDICT"},
		row: rowOf(func(e *provisionrv1.AuditEntry) []any {
			verdict := cell{e.GetVerdict(), plain}
			switch e.GetVerdict() {
			case "matched":
				verdict.style = green
			case "orphan", "missing", "altered":
				verdict.style = red
			}
			phase := cell{"-", plain}
			if e.GetPhase() != provisionrv1.Phase_PHASE_UNSPECIFIED {
				phase = phaseCell(e.GetPhase())
			}
			return []any{orDash(e.GetMachine()), orDash(e.GetSlot()), phase, orDash(e.GetProviderId()), orDash(e.GetState()), orDash(e.GetAddress()), verdict}
		})}
}
