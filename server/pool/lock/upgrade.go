package lock

import (
	"context"
	"errors"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// upgradeEvery is the time between two automatic upgrades of a pool, and upgradeRetry the pause after one that failed.
const upgradeEvery, upgradeRetry = 24 * time.Hour, time.Hour

// upgradesItself reports whether a pool asks for automatic upgrades. One that names a lock waits until its manifest names another.
func upgradesItself(p *provisionrv1.Pool) bool {
	policy := p.GetSpec().GetOsPolicy().GetUnattendedUpgrades()
	return p.GetSpec().GetPackageLock() == spec.AutoLock && (policy == "security" || policy == "all")
}

// mayUpgrade reports whether a pool is at rest, with a lock that is at least a day old.
func mayUpgrade(s *state.Snapshot, p *provisionrv1.Pool) bool {
	atRest := s.CurrentRevision(p).GetProven() && p.GetRollout().GetHalted() == "" && !s.Paused(p)
	lock := s.LockOf(p)
	return atRest && lock != nil && time.Since(lock.GetCreated().AsTime()) >= upgradeEvery
}

// upgrade resolves a pool's updates, and makes them its next generation.
func (r *Resolver) upgrade(ctx context.Context, p *provisionrv1.Pool) error {
	name := p.GetMetadata().GetName()
	lock, err := r.Update(ctx, p, p.GetSpec().GetOsPolicy().GetUnattendedUpgrades() == "security", nil)
	if err != nil {
		event := &provisionrv1.Event{Reason: "LockFailed", Warning: true, Pool: name, Message: "the automatic upgrade failed: " + explain(err)}
		record := &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{RecordEvent: &raftlogv1.RecordEvent{Event: event}}}
		return errors.Join(err, r.Commit(ctx, record))
	}
	s := r.Store.Read()
	for revision := range s.Revisions(name) {
		// Either there is nothing new, or the pool had these versions before and went back.
		if had := s.Lock(revision.GetPackageLock()); had != nil && !upgrades(had, lock) {
			return nil
		}
	}
	now := s.Pool(name)
	if now.GetMetadata().GetGeneration() != p.GetMetadata().GetGeneration() || !mayUpgrade(s, now) {
		return errs.New(errs.Conflict, "pool %s changed while its upgrade was being resolved", name)
	}
	same := &provisionrv1.Pool{ApiVersion: now.ApiVersion, Kind: now.Kind, Spec: now.Spec, Metadata: &provisionrv1.Metadata{
		Name: name, Labels: now.Metadata.Labels, Annotations: now.Metadata.Annotations, Version: now.Metadata.Version,
	}}
	return r.Commit(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{
		Objects: []*provisionrv1.Object{{Kind: &provisionrv1.Object_Pool{Pool: same}}}, PackageLocks: map[string]string{name: lock.Id},
	}}})
}
