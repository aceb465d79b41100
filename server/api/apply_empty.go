package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/plan"
)

const emptyHint = "set size, or keep_size to leave it as it is; if you mean 0, use client.AllowEmpty in Go or the metadata allow-empty: true"

// checkEmptiedPools guards against a gRPC client that empties a pool by accident: over gRPC, an omitted size reads as 0. If a pool
// would shrink to 0, the result depends on the gRPC metadata allow-empty:
//
//   - "true": the change is accepted.
//   - any other value: the request is rejected.
//   - absent: a warning is added to the plan, because a client that predates the key may intend the change.
func checkEmptiedPools(ctx context.Context, p *plan.Plan) error {
	allowed := metadata.ValueFromIncomingContext(ctx, "allow-empty")
	if !overGRPC(ctx) || slices.Contains(allowed, "true") {
		return nil
	}
	for i, o := range p.Apply {
		wanted, change := o.GetPool().GetSpec(), p.Changes[i]
		keepsMachines := wanted.GetSize() > 0 || wanted.GetKeepSize() || wanted.GetScaling() != nil
		if wanted == nil || keepsMachines {
			continue
		}
		size := p.Before.Pool(change.Name).GetSpec().GetSize()
		if size == 0 {
			continue
		}
		if len(allowed) > 0 {
			return errs.New(errs.Invalid, "cannot apply pool %s: its size is omitted or 0, which would delete all its machines", change.Name).
				WithHint(emptyHint)
		}
		change.Warnings = append(change.Warnings, fmt.Sprintf("the size is omitted or 0, so the pool shrinks from %d to 0: %s", size, emptyHint))
	}
	return nil
}

// overGRPC reports whether a call came from a gRPC client, rather than from REST, the console or a workflow.
func overGRPC(ctx context.Context) bool {
	contentType := metadata.ValueFromIncomingContext(ctx, "content-type")
	return len(contentType) > 0 && strings.HasPrefix(contentType[0], "application/grpc")
}
