package spec

import (
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Resized returns the manifest whose plan predicts the effect of scaling a pool. The plan of a pool with spec.scaling ignores the size.
func Resized(pool *provisionrv1.Pool, size uint32) *provisionrv1.Object {
	pool = proto.CloneOf(pool)
	pool.Metadata.Version, pool.Spec.Size, pool.Spec.KeepSize = nil, size, false
	if pool.Spec.GetMinSize() > size {
		pool.Spec.MinSize = &size
	}
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: pool}}
}
