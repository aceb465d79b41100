package spec

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// WithProtection returns a copy of a pool's spec in which safety.protect has the given value.
func WithProtection(s *provisionrv1.PoolSpec, protect bool) *provisionrv1.PoolSpec {
	s = proto.CloneOf(s)
	if s.GetSafety().GetProtect() != protect {
		s.Safety = cmp.Or(s.Safety, &provisionrv1.Safety{})
		s.Safety.Protect = protect
	}
	return s
}
