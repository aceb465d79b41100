package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/findings"
)

func newDescribe(o *options) *cobra.Command {
	pool := &cobra.Command{
		Use:               "pool NAME",
		Short:             "Show the details of a pool",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("pools")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			return describePool(ctx, c, o.streams.Out, args[0])
		}),
	}
	machine := &cobra.Command{
		Use:               "machine NAME",
		Short:             "Show the details of a machine",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: o.completeNames(resourceOf("machines")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			return describeMachine(ctx, c, o.streams.Out, args[0])
		}),
	}
	return group("describe", "Show the details of a pool or machine", pool, machine)
}

// details writes names and values in two columns.
type details struct{ w io.Writer }

func (d details) field(name, value string) {
	if value != "" {
		fmt.Fprintf(d.w, "%-18s %s\n", name+":", clean(value))
	}
}

func (d details) title(text string) {
	fmt.Fprintf(d.w, "\n%s\n", bold.paint(text, colours(d.w)))
}

// describedEvents is how many events a description shows.
const describedEvents = 12

func (d details) events(list []*provisionrv1.Event) error {
	if len(list) == 0 {
		return nil
	}
	d.title("Events")
	for _, e := range list {
		if err := writeEvent(d.w, "text", e); err != nil {
			return err
		}
	}
	return nil
}

func describePool(ctx context.Context, c *client, w io.Writer, name string) error {
	p, err := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: name})
	if err != nil {
		return err
	}
	machines, err := c.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{Pool: name})
	if err != nil {
		return err
	}
	proofs, err := c.Pools.ListProofs(ctx, &provisionrv1.ListProofsRequest{Pool: name})
	if err != nil {
		return err
	}
	events, err := c.Events.ListEvents(ctx, &provisionrv1.ListEventsRequest{Pool: name, Limit: describedEvents})
	if err != nil {
		return err
	}
	change, err := c.Rollouts.GetRollout(ctx, &provisionrv1.GetRolloutRequest{Pool: name})
	if err != nil && !errs.Is(errs.FromRPC(err), errs.Unsupported) {
		return err
	}
	d, s := details{w}, p.GetSpec()
	writeFailures(w, p.GetStatus().GetFailures()...)
	d.field("pool", name)
	d.field("state", p.GetStatus().GetState())
	d.field("message", p.GetStatus().GetMessage())
	d.field("ready", fmt.Sprintf("%d of %d", findings.Ready(p.GetStatus()), s.GetSize()))
	d.field("up to date", fmt.Sprintf("%d of %d", findings.UpToDate(p.GetStatus()), s.GetSize()))
	d.field("generation", dec(p.GetMetadata().GetGeneration()))
	if change != nil {
		d.field("change", fmt.Sprintf("%s: %s", change.GetState(), change.GetReason()))
		d.field("rolls back", undoText(change))
		d.field("next", change.GetNext())
		if len(change.GetRemedies()) > 0 {
			d.field("what you can do", "provisionr rollout status "+name+" lists the options")
		}
	}
	for _, line := range p.GetStatus().GetOutlook() {
		d.field("outlook", line)
	}
	d.field("created", age(p.GetMetadata().GetCreated())+" ago")
	d.field("system", s.GetOs().GetDistribution()+" "+s.GetOs().GetRelease())
	d.field("provider", s.GetProvider())
	d.field("network", s.GetNetwork())
	d.field("zone", s.GetZone())
	d.field("aliases", strings.Join(s.GetAliases(), ", "))
	var contents []string
	for _, part := range []struct {
		n    int
		noun string
	}{
		{len(s.GetPackages()), "package"}, {len(s.GetFiles()), "file"}, {len(s.GetUsers()), "user"},
		{len(s.GetServices()), "service"}, {len(s.GetFirewall().GetRules()), "firewall rule"},
	} {
		contents = append(contents, counted(part.n, part.noun))
	}
	d.field("assumptions", strings.Join(contents, ", "))
	if len(machines.Machines) > 0 {
		d.title("Machines")
		v := machineView()
		t := table{header: v.header[:v.wide]}
		for _, m := range sortedMachines(machines.Machines) {
			t.add(v.row(m)[:v.wide]...)
		}
		if err := t.write(w, colours(w)); err != nil {
			return err
		}
	}
	var shown []*provisionrv1.Failure
	for _, f := range p.GetStatus().GetFailures() {
		shown = append(shown, f.GetFailure())
	}
	d.proofs(matrix{findings.NewSheet(p, proofs)}, shown...)
	return d.events(events.Events)
}

// proofs prints the results that are not proven, and the totals.
func (d details) proofs(m matrix, shown ...*provisionrv1.Failure) {
	if len(m.Assumptions) > 0 {
		d.title("Proofs")
		m.writeResults(d.w, shown...)
		m.writeTotals(d.w)
	}
}

func describeMachine(ctx context.Context, c *client, w io.Writer, name string) error {
	m, err := c.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: name})
	if err != nil {
		return err
	}
	id := m.GetMetadata().GetName()
	events, err := c.Events.ListEvents(ctx, &provisionrv1.ListEventsRequest{Machine: id, Limit: describedEvents})
	if err != nil {
		return err
	}
	proofs, err := c.Pools.ListProofs(ctx, &provisionrv1.ListProofsRequest{Pool: m.GetSpec().GetPool()})
	if err != nil {
		return err
	}
	pool, err := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: m.GetSpec().GetPool()})
	if err != nil {
		return err
	}
	d := details{w}
	d.machine(m)
	if !findings.Leaves(m) {
		own := matrix{findings.NewSheet(pool, proofs)}
		own.Machines = []*provisionrv1.Machine{m}
		d.proofs(own, m.GetStatus().GetFailure())
	}
	return d.events(events.Events)
}

func (d details) machine(m *provisionrv1.Machine) {
	s := m.GetStatus()
	for _, f := range append([]*provisionrv1.Failure{s.GetFailure()}, s.GetWarnings()...) {
		if f != nil {
			writeFailure(d.w, findings.Name(m), f)
			fmt.Fprintln(d.w)
		}
	}
	d.field("machine", findings.Name(m))
	d.field("id", m.GetMetadata().GetName())
	d.field("fqdn", m.GetSpec().GetFqdn())
	d.field("pool", m.GetSpec().GetPool())
	d.field("phase", enumText(s.GetPhase())+" for "+age(s.GetSince()))
	if s.GetFailure() == nil {
		d.field("reason", s.GetReason())
	}
	if s.GetStillServes() {
		d.field("serving", findings.StillServes)
	}
	if job := s.GetJob(); job != nil {
		d.field("job", strings.TrimSuffix(job.GetState()+" for "+age(job.GetSince())+": "+job.GetError(), ": "))
	}
	d.field("quarantined", s.GetQuarantined())
	d.field("address", s.GetAddress())
	d.field("vpn address", s.GetVpnAddress())
	d.field("provider", m.GetSpec().GetProvider())
	d.field("provider id", s.GetProviderId())
	d.field("launch attempt", dec(s.GetAttempt()))
	d.field("boot stage", s.GetBootStage())
	if a := s.GetAgent(); a != nil {
		d.field("agent", a.GetVersion())
		d.field("converged", fmt.Sprintf("%v, generation %d", a.GetConverged(), a.GetPoolGeneration()))
		if s.GetProvenGeneration() > 0 {
			d.field("proven", "generation "+dec(s.GetProvenGeneration()))
		}
		if a.GetFailure() == nil {
			d.field("agent says", a.GetMessage())
		}
	}
	if g := s.GetRelease(); g > s.GetProvenGeneration() {
		d.field("early wave", fmt.Sprintf("generation %d", g))
	}
	if t := s.GetTurn(); t != nil {
		d.field("has its turn", fmt.Sprintf("for %s, until %s at most: %s", age(t.GetSince()), t.GetDeadline().AsTime().Local().Format("15:04:05"), t.GetReason()))
	} else if held := s.GetAgent().GetInterrupts(); len(held) > 0 {
		d.field("needs a turn for", strings.Join(held, ", "))
	}
	d.field("to be replaced", s.GetReplace())
	if f := s.GetFacts(); f != nil {
		d.field("system", strings.TrimSpace(f.GetOsRelease()+" "+f.GetKernel()+" "+f.GetArchitecture()))
		d.field("must boot again", f.GetRebootRequired())
		for _, disk := range f.GetFilesystems() {
			d.field("file system", disk.GetPath()+": "+findings.Usage(disk))
		}
	}
	if r := s.GetReboot(); r != nil {
		d.field("boots again", fmt.Sprintf("asked %s ago: %s", age(r.GetSince()), r.GetReason()))
	}
	if e := s.GetEvidence().GetConsole(); e != "" {
		d.title("Console of the failed boot")
		fmt.Fprintln(d.w, strings.TrimRight(stripControls(e), "\n"))
	}
}
