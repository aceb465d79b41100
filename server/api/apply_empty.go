package api

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
)

const allowEmptyHint = "if you mean 0, use client.AllowEmpty in Go or the metadata allow-empty: true"

// checkEmptiedPools guards against a gRPC client that empties a pool by accident: over gRPC, an omitted size reads as 0. It refuses a
// plan that shrinks a pool to 0, unless the gRPC metadata allow-empty is "true".
func checkEmptiedPools(ctx context.Context, p *plan.Plan) error {
	if meansZeroValues(ctx, "allow-empty") {
		return nil
	}
	for i, o := range p.Apply {
		wanted, name := o.GetPool().GetSpec(), p.Changes[i].Name
		keepsMachines := wanted.GetSize() > 0 || wanted.GetKeepSize() || wanted.GetScaling() != nil
		if wanted != nil && !keepsMachines && p.Before.Pool(name).GetSpec().GetSize() > 0 {
			return errs.New(errs.Invalid, "cannot apply pool %s: its size is omitted or 0, which would delete all its machines", name).
				WithHint("set size, or keep_size to leave it as it is; " + allowEmptyHint)
		}
	}
	return nil
}

// checkScaleToZero is the guard of checkEmptiedPools for a request to scale.
func checkScaleToZero(ctx context.Context, snapshot *state.Snapshot, req *provisionrv1.ScalePoolRequest) error {
	if req.Size > 0 || snapshot.Pool(req.Name).GetSpec().GetSize() == 0 || meansZeroValues(ctx, "allow-empty") {
		return nil
	}
	return errs.New(errs.Invalid, "cannot scale pool %s: the size is omitted or 0, which would delete all its machines", req.Name).
		WithHint("set size; " + allowEmptyHint)
}

// meansZeroValues reports whether a 0 or an empty list in a request is known to be intended. A gRPC client says so with the value "true"
// for a metadata key. REST, the console and workflows have already told omitted fields from empty ones.
func meansZeroValues(ctx context.Context, key string) bool {
	return !overGRPC(ctx) || slices.Contains(metadata.ValueFromIncomingContext(ctx, key), "true")
}

// overGRPC reports whether a call came from a gRPC client, rather than from REST, the console or a workflow.
func overGRPC(ctx context.Context) bool {
	contentType := metadata.ValueFromIncomingContext(ctx, "content-type")
	return len(contentType) > 0 && strings.HasPrefix(contentType[0], "application/grpc")
}
