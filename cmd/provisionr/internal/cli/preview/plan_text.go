package preview

import (
	"crypto/sha256"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/status/plantext"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Text prints plans in human-readable form. Full, which is the flag --full, includes all details.
type Text struct{ Full bool }

// Register adds the flags that choose how much is printed.
func (p *Text) Register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&p.Full, "full", false, "show defaults, provider details and each machine, and shorten nothing")
}

func (p Text) writer() plantext.Writer {
	return plantext.Writer{Whole: p.Full, Details: p.Full, Unfolded: p.Full}
}

var styles = map[plantext.Tone]render.Style{plantext.Good: render.Green, plantext.Warn: render.Yellow, plantext.Bad: render.Red}

func write(w io.Writer, lines ...plantext.Line) {
	on := render.Colours(w)
	for _, line := range lines {
		fmt.Fprintln(w, styles[line.Tone].Paint(line.Text, on))
	}
}

// Losses prints what the changes remove or expose.
func (p Text) Losses(w io.Writer, changes []*provisionrv1.Change) {
	write(w, p.writer().Losses(changes)...)
}

// Changes prints the changes of a plan.
func (p Text) Changes(w io.Writer, changes []*provisionrv1.Change) {
	write(w, p.writer().Plan(changes).Lines()...)
}

// Reminder returns the plan's losses, to be repeated before a confirmation prompt, if standard output is a file or pipe that the user
// may not see. Otherwise it returns "".
func (p Text) Reminder(s render.Streams, changes []*provisionrv1.Change) string {
	var losses strings.Builder
	if !render.IsTerminal(s.Out) {
		p.Losses(&losses, changes)
	}
	return losses.String()
}

// Machines prints what each machine would do.
func (p Text) Machines(w io.Writer, machines []*provisionrv1.MachinePlan) {
	on := render.Colours(w)
	// In a large pool, machines with identical diffs share one entry. fold.Alike normally treats texts as equal if they differ only in
	// names and addresses. The user must review those differences, so the diffs are compared by their hash.
	groups := fold.Alike(machines, (*provisionrv1.MachinePlan).GetMachine, func(m *provisionrv1.MachinePlan) string {
		return fmt.Sprintf("%s %d %x", m.Error, m.Checked, sha256.Sum256(fmt.Append(nil, m.Resources, m.Losses)))
	}, render.ShouldFold(len(machines), p.Full))
	for _, g := range groups {
		m := proto.CloneOf(g.Items[0])
		m.Machine, m.Error = g.Title(), g.Say((*provisionrv1.MachinePlan).GetError)
		switch {
		case m.Error != "":
			fmt.Fprintln(w, render.Yellow.Paint(fmt.Sprintf("! machine %s: %s", render.Clean(m.Machine), render.Clean(m.Error)), on))
			continue
		case len(m.Resources) == 0:
			fmt.Fprintf(w, "  machine %s: no change, %s compared\n", render.Clean(m.Machine), text.Count(int(m.Checked), "resource"))
			continue
		}
		title := fmt.Sprintf("~ machine %s: %d of %s would change", render.Clean(m.Machine), len(m.Resources), text.Count(int(m.Checked), "resource"))
		fmt.Fprintln(w, render.Yellow.Paint(title, on))
		for _, loss := range m.Losses {
			fmt.Fprintln(w, render.Red.Paint("  ! if enforced: "+render.Clean(loss), on))
		}
		for _, r := range m.Resources {
			fmt.Fprintf(w, "    %s\n", render.Clean(r.Resource))
			if r.Interrupts != "" {
				fmt.Fprintln(w, render.Yellow.Paint("      interrupts: "+render.Clean(r.Interrupts), on))
			}
			write(w, p.writer().Diff(r.Diff)...)
			if r.Error != "" {
				fmt.Fprintln(w, render.Red.Paint("      error: "+render.Clean(r.Error), on))
			}
		}
	}
	changing, silent, _ := CountPlans(machines)
	fmt.Fprintf(w, "machines: %d would change, %d as they are, %d not compared\n", changing, len(machines)-changing-silent, silent)
}

// Generations prints how two generations of a pool differ.
func (p Text) Generations(w io.Writer, pool string, r *provisionrv1.DiffRevisionsResponse) {
	if len(r.GetFields()) == 0 {
		fmt.Fprintf(w, "pool %s: generations %d and %d have the same spec\n", pool, r.GetFrom(), r.GetTo())
		return
	}
	fmt.Fprintln(w, render.Yellow.Paint(fmt.Sprintf("~ pool %s: from generation %d to %d", pool, r.GetFrom(), r.GetTo()), render.Colours(w)))
	write(w, p.writer().Fields(r.GetFields())...)
}

// CountPlans counts the machines that would change, those that did not answer, and the resources that could not be checked.
func CountPlans(machines []*provisionrv1.MachinePlan) (changing, silent, unchecked int) {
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
