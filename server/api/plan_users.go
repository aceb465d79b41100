package api

import (
	"context"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api/visible"
)

// withoutHiddenUsers removes the User objects unless the caller is an admin, because their plan reveals roles, sign-in settings and
// tokens. The rest of the manifest is still planned, so that a viewer can review a whole repository. It returns an error if a
// non-admin's request contains only users, or deletes a user.
func withoutHiddenUsers(ctx context.Context, objects []*provisionrv1.Object, deletions []*provisionrv1.Deletion) ([]*provisionrv1.Object, error) {
	if visible.Users(ctx) {
		return objects, nil
	}
	rest := slices.DeleteFunc(slices.Clone(objects), func(o *provisionrv1.Object) bool { return o.GetUser() != nil })
	deletesUser := slices.ContainsFunc(deletions, func(d *provisionrv1.Deletion) bool { return d.GetKind() == "User" })
	onlyUsers := len(rest) == 0 && len(objects) > 0
	if deletesUser || onlyUsers {
		return nil, errs.New(errs.Denied, "cannot plan a change to a User: it needs the role admin").WithHint("ask an admin to plan it")
	}
	return rest, nil
}

// withHiddenUsers inserts a placeholder change for each user that withoutHiddenUsers removed, so that changes[i] describes objects[i].
func withHiddenUsers(changes []*provisionrv1.Change, objects []*provisionrv1.Object) []*provisionrv1.Change {
	for i, o := range objects {
		if user := o.GetUser(); user != nil {
			changes = slices.Insert(changes, i, visible.HiddenUserChange(user.GetMetadata().GetName()))
		}
	}
	return changes
}
