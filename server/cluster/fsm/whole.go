package fsm

import (
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// judge runs a check that compares objects. From [state.LevelWholeRequest] on, it is deferred until the whole request is written.
func (a *applier) judge(check func() *errs.Error) *errs.Error {
	if a.FeatureLevel() < state.LevelWholeRequest {
		return check()
	}
	a.checks = append(a.checks, check)
	return nil
}

// releaseDroppedNames frees the names that pools are about to lose, so that other objects of the request can take them.
func (a *applier) releaseDroppedNames(objects []*provisionrv1.Object) {
	for _, o := range objects {
		pool := o.GetPool()
		present := a.Pool(pool.GetMetadata().GetName())
		if present == nil || pool.GetSpec() == nil {
			continue
		}
		a.releaseNames(present, pool)
		size := pool.GetSpec().GetSize()
		after := &provisionrv1.Pool{Spec: pool.GetSpec(), Rollout: &provisionrv1.Rollout{Members: size}}
		after.Rollout.Away, after.Rollout.Top = a.chooseLeavers(present, size, size, 0)
		a.dropSlots(present, func(number uint32) bool { return !state.Stays(after, number) })
	}
}
