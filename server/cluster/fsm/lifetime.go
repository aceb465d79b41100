package fsm

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/replay"
)

// restoredLifetime is the minimum time that a pool has left after a restore: its ttl may have been extended after the snapshot.
const restoredLifetime = time.Hour

// fleetStatus returns the expiry time and autoscaling state for a pool whose spec becomes wanted. present is the stored pool, or nil.
//
// The time to live (ttl) counts from when it was set or changed, or when the pool's deletion protection was lifted. Adding a ttl of one
// day to a month-old pool therefore deletes the pool tomorrow, not at once.
func (a *applier) fleetStatus(present *provisionrv1.Pool, wanted *provisionrv1.PoolSpec) *provisionrv1.FleetStatus {
	ttl, before := state.TTL(wanted), present.GetFleet()
	if ttl == nil && wanted.GetScaling() == nil {
		return nil
	}
	status := &provisionrv1.FleetStatus{}
	if proto.Equal(ttl, state.TTL(present.GetSpec())) {
		status.Expires, status.Expired = before.GetExpires(), before.GetExpired()
	} else if ttl != nil {
		status.Expires = timestamppb.New(a.now.AsTime().Add(ttl.AsDuration()))
	}
	if proto.Equal(wanted.GetScaling(), present.GetSpec().GetScaling()) {
		status.Scaling = before.GetScaling()
	}
	return status
}

// expirePool deletes a pool whose ttl has ended. A pool with jobs is scaled to zero first, which lets them finish.
func (a *applier) expirePool(name string) *errs.Error {
	pool := proto.CloneOf(a.Pool(name))
	if at := pool.GetFleet().GetExpires(); at == nil || at.AsTime().After(a.now.AsTime()) || !a.mayExpire(pool) {
		return errs.New(errs.Conflict, "pool %s has not expired", clip(name, maxName))
	}
	if !pool.Fleet.Expired {
		pool.Fleet.Expired = true
		pool.Fleet.Scaling = nil
		pool.Metadata.Version = a.version
		a.Put(pool)
		a.record(event.PoolExpired.New(name, fmt.Sprintf("the ttl of pool %s has ended", name)))
	}
	if pool.GetSpec().GetJobs() != nil && a.HasMachines(name) {
		return a.scalePool(name, 0)
	}
	return a.deletePool(name)
}

// extendRestoredPools gives operators time to notice pools that would expire right after a restore.
func (a *applier) extendRestoredPools() {
	earliest := a.now.AsTime().Add(restoredLifetime)
	for pool := range a.Pools() {
		if f := pool.GetFleet(); f.GetExpires() != nil && !f.GetExpired() && f.GetExpires().AsTime().Before(earliest) {
			pool = proto.CloneOf(pool)
			pool.Fleet.Expires, pool.Metadata.Version = timestamppb.New(earliest), a.version
			a.Put(pool)
		}
	}
}

// postponeExpiry gives a pool with a TTL at least its warning period before it expires. It is called when a pause or a machine's hold
// ends, so that the pool is never deleted immediately as a result.
func (a *applier) postponeExpiry(name string) {
	pool := a.Pool(name)
	stillPaused := brake.On(&a.Snapshot, pool, nil).Against(brake.ExpirePool).Has(brake.Pauses)
	if a.Replays(replay.PoolsExpireAtOnce) || !findings.Expiring(pool) || stillPaused {
		return
	}
	if earliest := a.now.AsTime().Add(findings.ExpiryWarning(pool)); pool.GetFleet().GetExpires().AsTime().Before(earliest) {
		pool = proto.CloneOf(pool)
		pool.Fleet.Expires, pool.Metadata.Version = timestamppb.New(earliest), a.version
		a.Put(pool)
	}
}
