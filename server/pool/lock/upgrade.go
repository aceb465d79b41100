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

// wantsAutoUpgrades reports whether the servers periodically renew a pool's package lock, which lists the exact package versions that
// its machines install. The manifest must enable unattended upgrades and set packageLock to "auto". If it names a specific lock
// instead, the versions change only when the manifest does.
func wantsAutoUpgrades(p *provisionrv1.Pool) bool {
	policy := p.GetSpec().GetOsPolicy().GetUnattendedUpgrades()
	return p.GetSpec().GetPackageLock() == spec.AutoLock && (policy == "security" || policy == "all")
}

// mayUpgrade reports whether a pool's current generation is proven, its rollout is neither halted nor paused, and its package lock is
// at least a day old.
func mayUpgrade(s *state.Snapshot, p *provisionrv1.Pool) bool {
	isStable := s.CurrentRevision(p).GetProven() && p.GetRollout().GetHalted() == "" && !s.Paused(p)
	lock := s.LockOf(p)
	return isStable && lock != nil && time.Since(lock.GetCreated().AsTime()) >= upgradeEvery
}

// upgrade resolves newer versions of a pool's packages. It then applies the unchanged pool with the new lock, which creates a new
// generation.
func (r *Resolver) upgrade(ctx context.Context, p *provisionrv1.Pool) error {
	name := p.GetMetadata().GetName()
	lock, err := r.Update(ctx, p, p.GetSpec().GetOsPolicy().GetUnattendedUpgrades() == "security", nil)
	if err != nil {
		event := &provisionrv1.Event{Reason: "LockFailed", Warning: true, Pool: name, Message: "the automatic upgrade failed: " + errorWithHint(err)}
		record := &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{RecordEvent: &raftlogv1.RecordEvent{Event: event}}}
		return errors.Join(err, r.Commit(ctx, record))
	}
	s := r.Store.Read()
	for revision := range s.Revisions(name) {
		// If a stored revision already has these versions, either there is nothing new, or the pool was rolled back from them.
		if revisionLock := s.Lock(revision.GetPackageLock()); revisionLock != nil && !hasUpgrades(revisionLock, lock) {
			return nil
		}
	}
	current := s.Pool(name)
	if current.GetMetadata().GetGeneration() != p.GetMetadata().GetGeneration() || !mayUpgrade(s, current) {
		return errs.New(errs.Conflict, "pool %s changed while its upgrade was being resolved", name)
	}
	unchanged := &provisionrv1.Pool{ApiVersion: current.ApiVersion, Kind: current.Kind, Spec: current.Spec, Metadata: &provisionrv1.Metadata{
		Name: name, Labels: current.Metadata.Labels, Annotations: current.Metadata.Annotations, Version: current.Metadata.Version,
	}}
	return r.Commit(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{
		Objects: []*provisionrv1.Object{{Kind: &provisionrv1.Object_Pool{Pool: unchanged}}}, PackageLocks: map[string]string{name: lock.Id},
	}}})
}
