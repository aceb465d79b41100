package spec

import (
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Resized returns a copy of a pool with a new size, so that a request to scale the pool can be previewed as if this manifest were
// applied. minSize is lowered to fit. The preview shows no resize for an autoscaled pool (spec.scaling), because applying a manifest
// does not set such a pool's size.
func Resized(pool *provisionrv1.Pool, size uint32) *provisionrv1.Object {
	pool = proto.CloneOf(pool)
	pool.Metadata.Version, pool.Spec.Size, pool.Spec.KeepSize = nil, size, false
	if pool.Spec.GetMinSize() > size {
		pool.Spec.MinSize = &size
	}
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: pool}}
}
