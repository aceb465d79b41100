package auth

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// RunSession returns the identity under which a workflow run calls the API: it acts in the name of who, with the given rights, and
// presents no credential of its own.
func RunSession(who *provisionrv1.Caller, rights state.Rights) *Session {
	caller := &provisionrv1.Caller{Name: who.GetName(), Kind: who.GetKind(), Role: rights.RoleOn("")}
	return &Session{Caller: caller, Credential: "workflow", rights: rights}
}

// ownWorkflows is the scope of the workflow methods. Any owner of a pool may call them, and their handlers in package api check access
// to the individual workflow.
const ownWorkflows = provisionrv1.MethodScope_METHOD_SCOPE_WORKFLOW

// withoutWorkflows returns the part of a request that Door.authorise must check. If a pool's owner submits a manifest, its Workflow
// objects are left out, because access to a workflow depends on its steps, which the handlers in package api inspect.
//
// For example, a manifest with a Pool and a Workflow yields a request with only the Pool, and a manifest with only workflows yields
// nil. All other requests are returned unchanged.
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
