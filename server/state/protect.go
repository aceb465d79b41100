package state

import (
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Protected reports whether a pool has safety.protect. Pass the stored pool, not an earlier generation, because the setting takes
// effect immediately, without a rollout.
func Protected(p *provisionrv1.Pool) bool { return p.GetSpec().GetSafety().GetProtect() }

// RefuseIfProtected returns an error if the pool is protected. action describes the refused action, such as "delete machine db-1".
func RefuseIfProtected(p *provisionrv1.Pool, action string) *errs.Error {
	if !Protected(p) {
		return nil
	}
	name := p.GetMetadata().GetName()
	return errs.New(errs.Conflict, "cannot %s: the data of pool %s is protected by safety.protect", action, name).
		WithHint("first lift the protection in a change of its own, for example with `provisionr unprotect %s`", name)
}

// TTL returns the lifetime of a pool, or nil if it has none or safety.protect suspends it.
func TTL(s *provisionrv1.PoolSpec) *durationpb.Duration {
	if s.GetSafety().GetProtect() {
		return nil
	}
	return s.GetTtl()
}

// MachineTTL returns the lifetime of a pool's machines, or nil if they have none or safety.protect suspends it.
func MachineTTL(s *provisionrv1.PoolSpec) *durationpb.Duration {
	if s.GetSafety().GetProtect() {
		return nil
	}
	return s.GetMachineTtl()
}
