package state

import (
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// OnlyResized reports whether two records of a pool differ at most in the fields that a resize writes. Those include the generation and
// how far it is released. A record does not show secrets, locks or the network's settings: [SameButForSize] compares those.
func OnlyResized(was, is *provisionrv1.Pool) bool {
	return was != nil && is != nil && proto.Equal(withoutSize(was), withoutSize(is))
}

func withoutSize(pool *provisionrv1.Pool) *provisionrv1.Pool {
	p := withFieldsOf(pool)
	p.Metadata, p.Spec, p.Rollout = withFieldsOf(p.Metadata), withFieldsOf(p.Spec), withFieldsOf(p.Rollout)
	p.Metadata.Generation, p.Metadata.Version, p.Spec.Size, p.Origin, p.Status = 0, nil, 0, nil, nil
	p.Fleet = &provisionrv1.FleetStatus{Expired: pool.GetFleet().GetExpired()}
	r := p.Rollout
	r.Settled, r.Approved, r.AtOnce, r.Members, r.Away, r.Top, r.Since, r.Wait = 0, 0, 0, 0, nil, 0, nil, nil
	return p
}
