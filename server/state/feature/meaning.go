package feature

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/meaning"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// WrittenFor returns the release whose semantics a stored workflow was written for. Some templates are interpreted differently by 0.2.0
// and by later releases, and a workflow must keep its behaviour across an upgrade. A workflow that uses features unknown to 0.2.0
// cannot have been written for it.
func WrittenFor(s *state.Snapshot, w *provisionrv1.Workflow) meaning.Release {
	release := meaning.Of(w, s.FeatureLevel(), s.Workflows(), s.Events(0))
	if release == meaning.Unknown && s.FeatureLevel() < state.LevelMeanings && workflowUsesNewValues(w.GetSpec()) {
		return meaning.Current
	}
	return release
}

// RunWrittenFor is like [WrittenFor], for one run of a workflow. From [state.LevelMeanings] on, a run records the result. Below that
// level it is inferred from the workflow, if that has not changed since the run started.
func RunWrittenFor(s *state.Snapshot, run *provisionrv1.WorkflowRun) meaning.Release {
	w := s.Workflow(run.GetWorkflow())
	switch {
	// The run has not started, or the cluster is still at the level of release 0.2.0, so the workflow alone decides.
	case run.GetStarted() == nil, s.FeatureLevel() < valuesLevel:
		return WrittenFor(s, w)
	case s.FeatureLevel() >= state.LevelMeanings:
		return meaning.Release(run.GetWrittenFor())
	case !proto.Equal(w.GetSpec(), run.GetSpec()):
		return meaning.Unknown
	}
	release := WrittenFor(s, w)
	hasPlan := func(step *provisionrv1.StepRun) bool { return len(step.GetGate().GetPlan()) > 0 }
	if release == meaning.Old && slices.ContainsFunc(run.GetSteps(), hasPlan) {
		return meaning.Unknown // The approvers may have seen a plan with the semantics of 0.3.0.
	}
	return release
}
