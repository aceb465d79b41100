package api

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/plan"
)

const unrestrictedHint = "fill the list (sshFrom accepts `any`); if you mean to lift the restriction, " +
	"use client.AllowUnrestricted in Go or the metadata allow-unrestricted: true"

// checkLiftedRestrictions guards against a gRPC client that lifts a restriction by accident, by omitting a list such as sshFrom, which
// allows everything when it is empty. The change is accepted if the gRPC metadata allow-unrestricted is "true", and rejected if it has
// another value. If the key is absent, as with older clients, a warning is added to the plan.
func checkLiftedRestrictions(ctx context.Context, p *plan.Plan) error {
	allowed := metadata.ValueFromIncomingContext(ctx, "allow-unrestricted")
	if !overGRPC(ctx) || slices.Contains(allowed, "true") {
		return nil
	}
	for i, o := range p.Apply {
		wanted, change := o.GetPool().GetSpec(), p.Changes[i]
		if wanted == nil {
			continue
		}
		lifted := spec.LiftedRestrictions(p.Before.Pool(change.Name).GetSpec(), wanted, call.OmittedLists(ctx, change.Name))
		if len(lifted) == 0 {
			continue
		}
		problem := "leaving " + strings.Join(lifted, " and ") + " empty lifts a restriction that the pool has"
		if len(allowed) > 0 {
			return errs.New(errs.Invalid, "cannot apply pool %s: %s", change.Name, problem).WithHint(unrestrictedHint)
		}
		change.Warnings = append(change.Warnings, problem+": "+unrestrictedHint)
	}
	return nil
}
