package auth

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// RunSession returns the session in which a workflow run makes changes for a caller.
func RunSession(who *provisionrv1.Caller, rights state.Rights) *Session {
	caller := &provisionrv1.Caller{Name: who.GetName(), Kind: who.GetKind(), Role: rights.RoleOn("")}
	return &Session{Caller: caller, Credential: "workflow", rights: rights}
}

const ownWorkflows = provisionrv1.MethodScope_METHOD_SCOPE_WORKFLOW

// withoutWorkflows removes the workflows from a manifest that a pool's owner submits, and returns the rest to be authorised here, or
// nil if nothing is left. The handlers authorise workflows, because a workflow's steps determine who owns it. Other requests are
// returned unchanged.
func (s *Session) withoutWorkflows(req any) any {
	manifest, ok := req.(interface{ GetObjects() []*provisionrv1.Object })
	if !ok || s.Rights().Scope() == nil {
		return req
	}
	plan, _ := req.(*provisionrv1.PlanRequest)
	rest := &provisionrv1.PlanRequest{
		Objects:   slices.DeleteFunc(slices.Clone(manifest.GetObjects()), func(o *provisionrv1.Object) bool { return o.GetWorkflow() != nil }),
		Deletions: slices.DeleteFunc(slices.Clone(plan.GetDeletions()), func(d *provisionrv1.Deletion) bool { return d.GetKind() == "Workflow" }),
	}
	switch len(rest.Objects) + len(rest.Deletions) {
	case len(manifest.GetObjects()) + len(plan.GetDeletions()):
		return req
	case 0:
		return nil
	}
	return rest
}
