package feature

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/meaning"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// WrittenFor returns the meaning of a stored workflow.
func WrittenFor(s *state.Snapshot, w *provisionrv1.Workflow) meaning.Release {
	release := meaning.Of(w, s.FeatureLevel(), s.Workflows(), s.Events(0))
	if release == meaning.Unknown && s.FeatureLevel() < state.LevelMeanings && newInWorkflow(w.GetSpec()) {
		return meaning.Current
	}
	return release
}

// RunWrittenFor returns the meaning of a run.
func RunWrittenFor(s *state.Snapshot, run *provisionrv1.WorkflowRun) meaning.Release {
	w := s.Workflow(run.GetWorkflow())
	switch {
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
		return meaning.Unknown // 0.3.0 may have shown its own meaning to the approvers.
	}
	return release
}
