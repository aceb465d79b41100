package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/meaning"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
)

const maxWorkflows = 1000

func (a *applier) applyWorkflow(w *provisionrv1.Workflow, uid string) *errs.Error {
	name := w.GetMetadata().GetName()
	present := a.Workflow(name)
	if err := a.mayChangeWorkflow(present); err != nil {
		return err
	}
	what, m, err := a.merge("workflow", w.GetMetadata(), present.GetMetadata(), uid, proto.Equal(w.GetSpec(), present.GetSpec()))
	if err != nil || what == unchanged {
		return err
	}
	if present == nil && count(a.Workflows(), maxWorkflows) >= maxWorkflows {
		return errs.New(errs.Exhausted, "cannot create workflow %s: the limit is %d workflows", name, maxWorkflows).WithHint("delete one that is not used")
	}
	status := present.GetStatus()
	sameTrigger := func(a, b *provisionrv1.WorkflowTrigger) bool { return proto.Equal(a, b) }
	if status == nil || !slices.EqualFunc(w.GetSpec().GetTriggers(), present.GetSpec().GetTriggers(), sameTrigger) {
		// New triggers must not fire for the past.
		status = &provisionrv1.WorkflowStatus{
			Runs: status.GetRuns(), SeenEvent: a.version.GetIndex(), SeenTime: a.now, Suspension: status.GetSuspension(), Failure: status.GetFailure(),
		}
	}
	// An edit keeps the meaning, because the steps that it leaves alone must do what they did.
	status = state.ShallowCopy(status)
	status.WrittenFor = string(meaning.Stored(&provisionrv1.Workflow{Spec: w.GetSpec(), Status: present.GetStatus()}))
	a.Put(&provisionrv1.Workflow{ApiVersion: w.GetApiVersion(), Kind: w.GetKind(), Metadata: m, Spec: w.GetSpec(), Status: status})
	a.changed(what, "Workflow", name, "")
	return nil
}

// storeMeanings records the meaning of workflows and active runs, while the feature level and the events still tell it.
func (a *applier) storeMeanings() {
	for _, r := range slices.Collect(a.ActiveRuns()) {
		r = state.ShallowCopy(r)
		r.WrittenFor = string(feature.RunWrittenFor(&a.Snapshot, r))
		a.Put(r)
	}
	for _, w := range slices.Collect(a.Workflows()) {
		a.editWorkflowStatus(w, func(s *provisionrv1.WorkflowStatus) { s.WrittenFor = string(feature.WrittenFor(&a.Snapshot, w)) })
	}
}

func (a *applier) deleteWorkflow(name string) *errs.Error {
	w := a.Workflow(name)
	if w == nil {
		return notFound("workflow", name)
	}
	if err := a.mayChangeWorkflow(w); err != nil {
		return err
	}
	a.Delete(w)
	return nil
}

// mayChangeWorkflow keeps an operator from replacing or deleting a workflow that is reserved for admins.
func (a *applier) mayChangeWorkflow(present *provisionrv1.Workflow) *errs.Error {
	if caller, required := a.request.GetCaller(), present.GetSpec().GetRole(); caller.GetKind() != "" && caller.GetRole() < required {
		return errs.New(errs.Denied, "cannot change workflow %s: it requires the role %s", present.GetMetadata().GetName(), state.RoleName(required))
	}
	return nil
}

func (a *applier) editWorkflowStatus(w *provisionrv1.Workflow, edit func(*provisionrv1.WorkflowStatus)) {
	status := &provisionrv1.WorkflowStatus{}
	proto.Merge(status, w.GetStatus())
	edit(status)
	w = state.ShallowCopy(w)
	w.Status = status
	a.Put(w)
}
