package runs

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/meaning"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// MigrateMeanings removes the mark (see package meaning) from each workflow that means the same under today's rules. The others get
// their mark in the spec. No manifest can contain it, so the next apply changes the spec and clears it. Runs keep their marks.
func (a *Applier) MigrateMeanings() {
	for w := range a.Workflows() {
		if w.GetSpec().GetWrittenFor() == "" && w.GetStatus().GetWrittenFor() == "" {
			continue
		}
		migrated := proto.CloneOf(w)
		migrated.Spec.WrittenFor = ""
		if len(meaning.Differences(w)) > 0 {
			migrated.Spec.WrittenFor = meaning.Mark(w)
		}
		a.editWorkflowStatus(migrated, func(s *provisionrv1.WorkflowStatus) { s.WrittenFor = "" })
	}
}

// StoreMeanings records the marks of all workflows and active runs. It must be called just before [replay.MeaningsInferred] ends, while
// they can still be inferred from the feature level and the events.
func (a *Applier) StoreMeanings() {
	for r := range a.ActiveRuns() {
		r = state.ShallowCopy(r)
		r.WrittenFor = a.inferRunMark(r)
		a.Put(r)
	}
	for w := range a.Workflows() {
		a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) { s.WrittenFor = a.inferMark(w) })
	}
}

// inferMark returns the mark of a workflow. One that uses features unknown to 0.2.0 cannot have been written for it.
func (a *Applier) inferMark(w *provisionrv1.Workflow) string {
	if a.Replays(replay.TemplatesHaveFirstMeaning) {
		return meaning.Old
	}
	mark := meaning.FromEvents(w, a.Workflows(), a.Events(0))
	if mark == meaning.Unknown && meaning.Newer(w.GetSpec()) {
		return ""
	}
	return mark
}

// inferRunMark returns the mark of a run, which is that of its workflow if that has not changed since the run started.
func (a *Applier) inferRunMark(run *provisionrv1.WorkflowRun) string {
	w := a.Workflow(run.GetWorkflow())
	switch {
	case a.Replays(replay.TemplatesHaveFirstMeaning):
		return meaning.Old
	case !proto.Equal(w.GetSpec(), run.GetSpec()):
		return meaning.Unknown
	}
	mark := a.inferMark(w)
	hasPlan := func(step *provisionrv1.StepRun) bool { return len(step.GetGate().GetPlan()) > 0 }
	if mark == meaning.Old && slices.ContainsFunc(run.GetSteps(), hasPlan) {
		return meaning.Unknown // The approvers may have seen a plan under the rules of 0.3.0.
	}
	return mark
}
