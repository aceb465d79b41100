package spec

import (
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Resized returns a copy of a pool with a new size, so that scaling can be previewed like an apply. That preview ignores the size of a
// pool with spec.scaling.
func Resized(pool *provisionrv1.Pool, size uint32) *provisionrv1.Object {
	pool = proto.CloneOf(pool)
	pool.Metadata.Version, pool.Spec.Size, pool.Spec.KeepSize = nil, size, false
	if pool.Spec.GetMinSize() > size {
		pool.Spec.MinSize = &size
	}
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: pool}}
}
