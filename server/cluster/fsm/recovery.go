package fsm

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/restored"
)

// beginRecovery puts a cluster that is being restored from a snapshot into recovery. The snapshot may be out of date, so until the
// recovery ends, no machine is launched, interrupted or deleted.
func (a *applier) beginRecovery(c *raftlogv1.BeginRecovery) {
	a.rememberRestore()
	cluster := state.ShallowCopy(a.Cluster())
	cluster.Recovery, cluster.LastRecovery = &provisionrv1.Recovery{Started: a.now, Revived: c.GetRevived()}, nil
	a.PutCluster(cluster)
	a.runs().PauseRestored()
}

// recordRecovery stores the differences that the leader has found between the restored state and the real machines.
func (a *applier) recordRecovery(c *raftlogv1.RecordRecovery) *errs.Error {
	if !a.Recovering() || c.GetIncarnation() != a.Cluster().GetIncarnation() {
		return errs.New(errs.Conflict, "the recovery of incarnation %d is over", c.GetIncarnation())
	}
	cluster, recovery := state.ShallowCopy(a.Cluster()), state.ShallowCopy(a.Cluster().GetRecovery())
	recovery.Compared, recovery.Differences, recovery.Omitted = c.GetCompared(), c.GetDifferences(), c.GetOmitted()
	cluster.Recovery = recovery
	a.PutCluster(cluster)
	return nil
}

// endRecovery lets the cluster act again. If an operator sends the command, it also confirms a takeover, and accepts that machines with
// a newer configuration get the restored one. That works even if the cluster has already resumed.
func (a *applier) endRecovery(c *raftlogv1.EndRecovery) *errs.Error {
	caller := a.request.GetCaller()
	byPerson := caller.GetKind() != "server"
	if err := restored.RefuseResume(a.Cluster(), caller); err != nil {
		return err
	}
	remaining, _ := restored.Differences(&a.Snapshot)
	// The fingerprint identifies the differences that the caller saw. Only a person may resume while differences remain.
	stale := c.GetFingerprint() != restored.Fingerprint(&a.Snapshot) && (a.Recovering() || len(remaining) > 0)
	if stale || (!byPerson && len(remaining) > 0) {
		return errs.New(errs.Conflict, "cannot resume: the differences have changed since they were shown").
			WithHint("run `provisionr cluster resume` again")
	}
	a.overruleComparisons()
	if a.Recovering() {
		a.resume()
		message := "the cluster has resumed by itself, because nothing differs from its state"
		if byPerson {
			message = "the cluster was resumed by " + caller.GetName()
		}
		a.record(event.ClusterResumed.New(message))
	}
	if last := a.Cluster().GetLastRecovery(); byPerson && len(last.GetReview()) > 0 {
		cluster := state.ShallowCopy(a.Cluster())
		cluster.LastRecovery = state.ShallowCopy(last)
		cluster.LastRecovery.Review = nil
		a.PutCluster(cluster)
	}
	return nil
}

// resume ends the recovery. It restarts deadlines, because nothing could make progress in the time since the snapshot.
func (a *applier) resume() {
	cluster := state.ShallowCopy(a.Cluster())
	ended := &provisionrv1.Recovery{Started: cluster.Recovery.GetStarted(), Ended: a.now, Review: cluster.Recovery.GetReview()}
	cluster.Recovery, cluster.LastRecovery = nil, ended
	if state.Unconfirmed(cluster) {
		cluster.Takeover = state.ShallowCopy(cluster.Takeover)
		cluster.Takeover.Confirmed = a.now
	}
	a.PutCluster(cluster)
	for pool := range a.Pools() {
		pool = state.ShallowCopy(pool)
		if pool.Rollout != nil && pool.Rollout.Halted == "" && !a.CurrentRevision(pool).GetProven() {
			pool.Rollout = state.ShallowCopy(pool.Rollout)
			pool.Rollout.Since = a.now
		}
		a.Put(pool) // Write even an unchanged pool, so that watchers see its new conditions.
	}
	a.extendRestoredPools()
	for m := range a.Machines() {
		a.renewDeadlines(m)
	}
	a.runs().ResumeAfterRecovery()
}

// renewDeadlines restarts each of a machine's deadlines with its original duration, and extends an expired hold.
func (a *applier) renewDeadlines(present *provisionrv1.Machine) {
	now := a.now.AsTime()
	renewed := func(since, deadline *timestamppb.Timestamp) *timestamppb.Timestamp {
		if since == nil || deadline == nil || !since.AsTime().Before(now) {
			return deadline
		}
		return timestamppb.New(now.Add(deadline.AsTime().Sub(since.AsTime())))
	}
	if s := present.GetStatus(); s.GetDeadline() == nil && s.GetTurn() == nil && s.GetReboot() == nil && s.GetHold() == nil {
		return
	}
	m := proto.CloneOf(present)
	status := m.Status
	if status.Phase <= provisionrv1.Phase_PHASE_CONVERGING { // Later phases have repair deadlines, which the leader recomputes.
		status.Deadline = renewed(status.Since, status.Deadline)
	}
	if turn := status.Turn; turn != nil {
		turn.Deadline = renewed(turn.Since, turn.Deadline)
	}
	if reboot := status.Reboot; reboot != nil {
		reboot.Deadline = renewed(reboot.Since, reboot.Deadline)
	}
	if until := findings.HoldEnd(status.Hold); until != nil && until.AsTime().Before(now) {
		status.Hold.Until = timestamppb.New(now.Add(restoredLifetime)) // Somebody may have extended it after the snapshot.
	}
	m.Metadata.Version = a.version
	a.Put(m)
}
