package workflow

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/status/plantext"
	"github.com/provisionr/provisionr/internal/status/runplan"
	"github.com/provisionr/provisionr/internal/text/fold"
	"github.com/provisionr/provisionr/internal/text/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// planWidth is the column at which a plan's prose is wrapped. Commands and scripts are neither wrapped nor cut.
const planWidth = 80

// planText prints the plan of a workflow run. It prefixes each line of user-supplied text with "|", so that such text cannot pose as
// part of the plan.
type planText struct {
	w      io.Writer
	indent string
}

// printPlan prints a plan, and repeats the losses of all its steps at the end, next to the question.
func printPlan(w io.Writer, plan []*provisionrv1.StepPlan) {
	p := planText{w: w}
	p.steps(plan)
	for i, loss := range runplan.Losses(plan) {
		if i == 0 {
			fmt.Fprintln(w)
		}
		p.prose(render.Red, "! "+loss)
	}
}

// printGate prints an approval request: its plan if the caller may see one, and otherwise its summary.
func printGate(w io.Writer, gate *provisionrv1.Gate) {
	if len(gate.GetPlan()) == 0 {
		fmt.Fprintln(w, runplan.Visible(strings.Join(gate.GetShown(), "\n")))
		return
	}
	planText{w: w}.quote(runplan.Question(gate))
	printPlan(w, runplan.Ahead(gate))
	line := runplan.Line(gate.GetPlan())
	if runplan.Shown(gate) != "" {
		line = gate.Shown[len(gate.Shown)-1] // The server's fingerprint also covers the parts of the plan that are hidden from the caller.
	}
	fmt.Fprintln(w, "\n"+runplan.Visible(line))
}

// printLastPlan prints the plan of the run's latest approval request, whether or not it is still open.
func printLastPlan(w io.Writer, r *provisionrv1.WorkflowRun) {
	for _, s := range slices.Backward(r.GetSteps()) {
		if plan := s.GetGate().GetPlan(); len(plan) > 0 {
			if s.GetGate() == openGate(r) {
				fmt.Fprintln(w, "\nwhat the run will do if it is approved:")
			} else {
				fmt.Fprintf(w, "\nwhat approvers were shown at step %s:\n", s.GetName())
			}
			printPlan(w, plan)
			return
		}
	}
}

func (p planText) nested() planText { return planText{p.w, p.indent + "  "} }

func (p planText) steps(plan []*provisionrv1.StepPlan) {
	for _, s := range plan {
		fmt.Fprintln(p.w)
		heading := "step " + s.GetName()
		if s.GetUser() != "" {
			heading += ", as " + s.GetUser()
		}
		p.prose(render.Plain, heading)
		p.nested().step(s)
	}
}

func (p planText) step(s *provisionrv1.StepPlan) {
	for _, line := range runplan.Waves(s) {
		p.prose(render.Plain, line)
	}
	for _, note := range s.GetNotes() {
		p.prose(render.Yellow, "note: "+note)
	}
	if len(s.GetChanges()) > 0 {
		// An approver has no manifest to look at, so no field is left out.
		for _, line := range (plantext.Writer{Whole: true}).Plan(s.GetChanges()).Lines() {
			if line.Text != "" {
				fmt.Fprint(p.w, p.indent, line.Text)
			}
			fmt.Fprintln(p.w)
		}
	}
	for _, a := range s.GetActions() {
		p.action("", a)
	}
	for _, a := range s.GetUndo() {
		p.action("undo: ", a)
	}
	p.steps(s.GetSteps())
}

func (p planText) action(prefix string, a *provisionrv1.PlannedAction) {
	heading := prefix + a.GetKind()
	if len(a.GetMachines()) > 0 {
		heading += " on " + fold.List(a.GetMachines())
	}
	if a.GetSettings() != "" {
		heading += " (" + a.GetSettings() + ")"
	}
	p.prose(render.Plain, heading)
	p.nested().quote(a.GetText())
	for _, variable := range a.GetEnvironment() {
		fmt.Fprintf(p.w, "%s  with %s\n", p.indent, linediff.Visible(variable))
	}
}

func (p planText) quote(text string) {
	for line := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		fmt.Fprintf(p.w, "%s| %s\n", p.indent, linediff.Visible(line))
	}
}

// prose prints text wrapped at planWidth, with continuation lines indented.
func (p planText) prose(style render.Style, text string) {
	line := p.indent
	for i, word := range strings.Fields(runplan.Visible(text)) {
		switch {
		case i == 0:
			line += word
		case len(line)+1+len(word) > planWidth:
			fmt.Fprintln(p.w, style.Paint(line, render.Colours(p.w)))
			line = p.indent + "    " + word
		default:
			line += " " + word
		}
	}
	fmt.Fprintln(p.w, style.Paint(line, render.Colours(p.w)))
}
