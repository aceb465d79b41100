package api

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
)

// withinGrants refuses objects by which the operator of single pools would gain access to anything else.
func withinGrants(ctx context.Context, snapshot *state.Snapshot, objects []*provisionrv1.Object) error {
	session := auth.FromContext(ctx)
	if session.RoleOn("") >= provisionrv1.Role_ROLE_OPERATOR {
		return nil
	}
	for _, o := range objects {
		name := o.GetPool().GetMetadata().GetName()
		if session.RoleOn(name) < provisionrv1.Role_ROLE_OPERATOR {
			return errs.New(errs.Denied, "cannot change Pool %q: it needs the role operator", name).WithHint("`provisionr whoami` shows your roles")
		}
		if what := beyondPool(snapshot.Pool(name), o.GetPool()); what != "" {
			return errs.New(errs.Denied, "cannot apply Pool %q: %s needs the role operator on the whole cluster", name, what).
				WithHint("ask such an operator to make this change; you can then apply manifests that keep it")
		}
	}
	return nil
}

// beyondPool describes the first change that a grant does not allow, or returns "".
func beyondPool(before, after *provisionrv1.Pool) string {
	if before == nil {
		return "creating it"
	}
	// Workflows select machines by label and send them secrets.
	if !maps.Equal(before.GetMetadata().GetLabels(), after.GetMetadata().GetLabels()) {
		return "changing metadata.labels"
	}
	was, is := before.GetSpec().ProtoReflect(), after.GetSpec().ProtoReflect()
	fields := is.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		grantable := proto.GetExtension(f.Options(), provisionrv1.E_Grantable).(bool)
		if !grantable && (was.Has(f) != is.Has(f) || !was.Get(f).Equal(is.Get(f))) {
			return "changing spec." + f.JSONName()
		}
	}
	known := state.SecretsOf(before)
	for _, secret := range state.SecretsOf(after) {
		if !slices.Contains(known, secret) {
			return "using the secret " + secret
		}
	}
	return ""
}
