package auth

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Values of the proto option "scope", which says how a method is authorised for a caller who has only per-pool permissions.
// Door.authorise calls requireOwner for the first value and requireSecret for the second.
const (
	ownerOfPool = provisionrv1.MethodScope_METHOD_SCOPE_OWNER_OF_POOL
	secretName  = provisionrv1.MethodScope_METHOD_SCOPE_SECRET_NAME
)

// requireOwner refuses a request unless one of the caller's grants (per-pool permissions) makes the caller the owner of the request's
// pool. A nil request asks whether the caller may use the method at all, for which owning any pool is enough.
func (s *Session) requireOwner(method string, req any) error {
	allowed := slices.ContainsFunc(s.Grants(), (*provisionrv1.Grant).GetOwner)
	if req != nil {
		allowed = s.Rights().Owns(req.(interface{ GetPool() string }).GetPool())
	}
	if allowed {
		return nil
	}
	return errs.New(errs.Denied, "cannot call %s: user %q does not own the pool", method, s.Caller.GetName()).
		WithHint("ask an admin to add `owner: true` to your grant on it")
}

// requireSecret refuses a request unless a grant lists its secret. For a nil request, any secret is enough.
func (s *Session) requireSecret(method string, req any) error {
	allowed := slices.ContainsFunc(s.Grants(), func(g *provisionrv1.Grant) bool { return len(g.Secrets) > 0 })
	if req != nil {
		allowed = s.Rights().MayUseSecret(req.(interface{ GetName() string }).GetName())
	}
	if allowed {
		return nil
	}
	return errs.New(errs.Denied, "cannot call %s: no grant of user %q lists the secret", method, s.Caller.GetName()).
		WithHint("ask an admin to add its name to `secrets` in one of your grants; `provisionr whoami` shows them")
}

// plansOwnSecrets reports whether req is a Plan request (a preview) that does nothing but delete secrets that the caller's grants list.
func (s *Session) plansOwnSecrets(req any) bool {
	plan, _ := req.(*provisionrv1.PlanRequest)
	foreign := func(d *provisionrv1.Deletion) bool {
		return d.GetKind() != "Secret" || !s.Rights().MayUseSecret(d.GetName())
	}
	return len(plan.GetObjects()) == 0 && len(plan.GetDeletions()) > 0 && !slices.ContainsFunc(plan.GetDeletions(), foreign)
}
