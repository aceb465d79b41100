package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
)

// runPlanMachines asks machines how they differ from their desired state, or from the given objects.
func runPlanMachines(ctx context.Context, c *client, s Streams, f planFlags, objects []*provisionrv1.Object, pool string) error {
	response, err := c.Manifests.PlanMachines(ctx, &provisionrv1.PlanMachinesRequest{
		Objects: objects, Pool: strings.TrimPrefix(pool, "pool/"), Timeout: durationpb.New(f.timeout),
	})
	if err != nil {
		return err
	}
	if err := f.output.message(s.Out, response, func() { f.text.machines(s.Out, response.Machines) }); err != nil {
		return err
	}
	changing, silent, unchecked := countPlans(response.Machines)
	switch {
	case unchecked > 0:
		return errs.New(errs.Unavailable, "the plan is incomplete: %s could not be checked", counted(unchecked, "resource")).
			WithHint("see the error lines above")
	case changing > 0 || silent > 0:
		return exitChanges
	}
	return nil
}

// countPlans counts the machines that would change, those that did not answer, and the resources that could not be checked.
func countPlans(machines []*provisionrv1.MachinePlan) (changing, silent, unchecked int) {
	for _, m := range machines {
		switch {
		case m.Error != "":
			silent++
		case len(m.Resources) > 0:
			changing++
		}
		for _, r := range m.Resources {
			if r.Error != "" {
				unchecked++
			}
		}
	}
	return changing, silent, unchecked
}

func (p planText) machines(w io.Writer, machines []*provisionrv1.MachinePlan) {
	on := colours(w)
	for _, m := range machines {
		switch {
		case m.Error != "":
			fmt.Fprintln(w, yellow.paint(fmt.Sprintf("! machine %s: %s", clean(m.Machine), clean(m.Error)), on))
			continue
		case len(m.Resources) == 0:
			fmt.Fprintf(w, "  machine %s: no change, %s compared\n", clean(m.Machine), counted(int(m.Checked), "resource"))
			continue
		}
		fmt.Fprintln(w, yellow.paint(fmt.Sprintf("~ machine %s: %d of %s would change", clean(m.Machine), len(m.Resources), counted(int(m.Checked), "resource")), on))
		for _, r := range m.Resources {
			fmt.Fprintf(w, "    %s\n", clean(r.Resource))
			if r.Interrupts != "" {
				fmt.Fprintln(w, yellow.paint("      interrupts: "+clean(r.Interrupts), on))
			}
			p.diff(w, r.Diff, updateExtent)
			if r.Error != "" {
				fmt.Fprintln(w, red.paint("      error: "+clean(r.Error), on))
			}
		}
	}
	changing, silent, _ := countPlans(machines)
	fmt.Fprintf(w, "machines: %d would change, %d as they are, %d not compared\n", changing, len(machines)-changing-silent, silent)
}
