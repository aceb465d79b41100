// Package runplan fingerprints and formats the plan of a workflow run, which previews the run's steps. The CLI and the console both use
// it.
//
// A gate is a run's request for approval. The text that approvers see, Gate.shown, ends with the plan's fingerprint, so that an
// approval is valid only for that plan.
package runplan

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/status/plantext"
	"github.com/provisionr/provisionr/internal/text/fold"
	"github.com/provisionr/provisionr/internal/text/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// linePrefix begins the last line of Gate.shown.
const linePrefix = "plan fingerprint: "

// Hash returns 128 bits that identify a message, in hexadecimal.
func Hash(m proto.Message) string {
	data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m) // A message that cannot be encoded is never stored or sent.
	sum := sha256.Sum256(data)
	return fmt.Sprintf("%x", sum[:16])
}

// Fingerprint identifies what a plan does. It ignores notes and forecasts, which vary with the health of machines.
func Fingerprint(plan ...*provisionrv1.StepPlan) string {
	return Hash(&provisionrv1.StepPlan{Steps: fingerprintedFields(plan)})
}

// fingerprintedFields returns a copy of a plan with only the fields that its fingerprint covers.
func fingerprintedFields(plan []*provisionrv1.StepPlan) (steps []*provisionrv1.StepPlan) {
	for _, s := range plan {
		steps = append(steps, &provisionrv1.StepPlan{
			Step: s.GetStep(), Name: s.GetName(), User: s.GetUser(), Waves: s.GetWaves(), Actions: s.GetActions(), Undo: s.GetUndo(),
			Changes: Edits(s.GetChanges()), Steps: fingerprintedFields(s.GetSteps()), Fingerprint: s.GetFingerprint(),
		})
	}
	return steps
}

// Edits reduces changes to the objects that they create and the fields that they set.
func Edits(changes []*provisionrv1.Change) (edits []*provisionrv1.Change) {
	for _, c := range changes {
		if len(c.GetFields()) > 0 || c.GetAction() == "create" {
			edits = append(edits, &provisionrv1.Change{Kind: c.GetKind(), Name: c.GetName(), Fields: c.GetFields()})
		}
	}
	return edits
}

// Line returns the last line of Gate.shown, which contains the plan's fingerprint.
func Line(plan []*provisionrv1.StepPlan) string { return linePrefix + Fingerprint(plan...) }

// Shown returns the fingerprint in Gate.shown, or "" if the approval was requested without a plan.
func Shown(gate *provisionrv1.Gate) string {
	if lines := gate.GetShown(); len(lines) > 1 {
		if fingerprint, ok := strings.CutPrefix(lines[len(lines)-1], linePrefix); ok {
			return fingerprint
		}
	}
	return ""
}

// Question returns the message that a gate shows to approvers. It prefers the message in the gate's plan, which contains the outputs of
// earlier steps where Gate.shown has only placeholders.
func Question(gate *provisionrv1.Gate) string {
	if plan := gate.GetPlan(); len(plan) > 0 && startsWithApproval(plan[0]) {
		return plan[0].GetActions()[0].GetText()
	}
	return gate.GetShown()[0]
}

// Ahead returns the steps that run once a gate is approved: its plan, without a first step that only requests the approval.
func Ahead(gate *provisionrv1.Gate) []*provisionrv1.StepPlan {
	if plan := gate.GetPlan(); len(plan) > 0 && startsWithApproval(plan[0]) && len(plan[0].GetActions()) == 1 {
		return plan[1:]
	}
	return gate.GetPlan()
}

func startsWithApproval(s *provisionrv1.StepPlan) bool {
	return len(s.GetActions()) > 0 && s.GetActions()[0].GetKind() == "approve"
}

// Changed returns the names of the steps that are new or different in plan, compared with earlier.
func Changed(earlier, plan []*provisionrv1.StepPlan) (names []string) {
	var known []string
	for _, s := range earlier {
		known = append(known, Fingerprint(s))
	}
	for _, s := range plan {
		if !slices.Contains(known, Fingerprint(s)) {
			names = append(names, s.GetName())
		}
	}
	return names
}

// All flattens a plan. A step that runs another workflow is followed by that workflow's steps.
func All(plan []*provisionrv1.StepPlan) (steps []*provisionrv1.StepPlan) {
	for _, s := range plan {
		steps = append(append(steps, s), All(s.GetSteps())...)
	}
	return steps
}

// Losses returns what the steps of a plan remove or expose.
func Losses(plan []*provisionrv1.StepPlan) (losses []string) {
	for _, s := range All(plan) {
		for _, c := range s.GetChanges() {
			for _, loss := range plantext.Fold(c.GetLosses()) {
				losses = append(losses, fmt.Sprintf("step %s: %s %s: %s", s.GetName(), strings.ToLower(c.GetKind()), c.GetName(), loss))
			}
		}
	}
	return losses
}

// Waves returns a line for each wave of a step.
func Waves(s *provisionrv1.StepPlan) (lines []string) {
	for i, wave := range s.GetWaves() {
		label := fmt.Sprint("wave ", i+1)
		if len(s.GetWaves()) == 1 {
			label = "machines"
		}
		lines = append(lines, label+": "+fold.List(wave.GetMachines()))
	}
	return lines
}

// Visible replaces the invisible characters of a text with escapes, except for line breaks.
func Visible(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = linediff.Visible(line)
	}
	return strings.Join(lines, "\n")
}
