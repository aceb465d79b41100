package api

import (
	"context"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/plan"
)

const unrestrictedHint = "fill the list (sshFrom accepts `any`); if you mean to lift the restriction, " +
	"use client.AllowUnrestricted in Go or the metadata allow-unrestricted: true"

// checkLiftedRestrictions guards against a gRPC client that lifts a restriction by accident, by omitting a list such as sshFrom, which
// allows everything when it is empty. It refuses such a plan, unless the gRPC metadata allow-unrestricted is "true".
func checkLiftedRestrictions(ctx context.Context, p *plan.Plan) error {
	if meansZeroValues(ctx, "allow-unrestricted") {
		return nil
	}
	for i, o := range p.Apply {
		wanted, name := o.GetPool().GetSpec(), p.Changes[i].Name
		if wanted == nil {
			continue
		}
		if lifted := spec.LiftedRestrictions(p.Before.Pool(name).GetSpec(), wanted, call.OmittedLists(ctx, name)); len(lifted) > 0 {
			return errs.New(errs.Invalid, "cannot apply pool %s: leaving %s empty lifts a restriction that the pool has", name, strings.Join(lifted, " and ")).
				WithHint(unrestrictedHint)
		}
	}
	return nil
}
