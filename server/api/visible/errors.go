package visible

import (
	"context"
	"errors"

	"github.com/provisionr/provisionr/internal/errs"
)

// Error hides the names of pools and workflows that the caller may not see in the error that a request has caused. This is needed
// because the state machine does not know who will read its errors, such as a conflict between two pools.
func (f *Filter) Error(ctx context.Context, req any, err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	// A failed authentication names no object, and a stranger must not learn which of its words are also names.
	if !ok || e.Kind == errs.Unauthenticated {
		return err
	}
	r := newCallerView(ctx, f.read())
	if r.sees("") { // The caller has a cluster-wide role.
		return err
	}
	hide := r.nameHider(req)
	return &errs.Error{Kind: e.Kind, Message: hide(err.Error()), Hint: hide(errs.HintOf(err))}
}
