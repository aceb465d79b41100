package api

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: A gRPC apply that omits the size does not empty a pool.
func TestSizeOmittedOverGRPC(t *testing.T) {
	c := newCluster(t)
	manifests := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	// apply resets pool web to size 2, and then applies o.
	apply := func(ctx context.Context, o *provisionrv1.Object) error {
		c.commit(pool("web", 2))
		return errs.FromRPC(errOf(manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{o}})))
	}

	if err := apply(t.Context(), pool("web", 0)); !errs.Is(err, errs.Invalid) {
		t.Errorf("got %v, want a refusal", err)
	}
	c.wantSize("web", 2)

	// Size 0 is accepted with KeepSize, and for a new pool.
	keep := pool("web", 0)
	keep.GetPool().Spec.KeepSize = true
	c.must(apply(t.Context(), keep))
	c.wantSize("web", 2)
	c.must(apply(t.Context(), pool("new", 0)))

	c.must(apply(client.AllowEmpty(t.Context()), pool("web", 0)))
	c.wantSize("web", 0)
}

// Safeguard: A gRPC request to scale that omits the size does not empty a pool.
func TestSizeOmittedInAScaleOverGRPC(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 2))
	pools, req := provisionrv1.NewPoolServiceClient(c.dialAs(operator)), &provisionrv1.ScalePoolRequest{Name: "web"}
	if _, err := pools.ScalePool(t.Context(), req); !errs.Is(errs.FromRPC(err), errs.Invalid) {
		t.Errorf("got %v, want a refusal", err)
	}
	c.wantSize("web", 2)
	c.must(errOf(pools.ScalePool(client.AllowEmpty(t.Context()), req)))
	c.wantSize("web", 0)
}
