package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/restored"
)

// ResumeCluster ends a recovery: the period after a restore from a snapshot in which the cluster does not act, because the snapshot may
// be out of date. The response lists the differences between the snapshot and reality. A dry run only returns that list.
func (s *clusterService) ResumeCluster(ctx context.Context, req *provisionrv1.ResumeClusterRequest) (*provisionrv1.ResumeClusterResponse, error) {
	snapshot, err := s.readAfterComparison(ctx)
	if err != nil {
		return nil, err
	}
	resp := &provisionrv1.ResumeClusterResponse{
		Recovery: currentRecovery(snapshot), Fingerprint: restored.Fingerprint(snapshot), Version: snapshot.Version(),
	}
	neverRecovered := !snapshot.Recovering() && snapshot.Cluster().GetLastRecovery() == nil
	if req.DryRun || neverRecovered {
		return resp, nil
	}
	if err := s.checkTakeover(ctx, snapshot.Cluster()); err != nil {
		return nil, err
	}
	end := &raftlogv1.EndRecovery{Fingerprint: cmp.Or(req.Fingerprint, resp.Fingerprint)}
	if resp.Version, err = s.write(ctx, "", &raftlogv1.Command{Kind: &raftlogv1.Command_EndRecovery{EndRecovery: end}}); err != nil {
		return nil, err
	}
	return resp, nil
}

// checkTakeover refuses to confirm a takeover while one of the former servers runs. That server may be the one in use, which the
// confirmation would stop.
func (s *clusterService) checkTakeover(ctx context.Context, c *provisionrv1.Cluster) error {
	if !state.Unconfirmed(c) {
		return nil
	}
	if err := restored.RefuseResume(c, auth.CallerOf(ctx)); err != nil {
		return err
	}
	if running := s.FormerServers(ctx); len(running) > 0 {
		return errs.New(errs.Conflict, "cannot resume while servers of the snapshot's cluster are running: %s", strings.Join(running, ", ")).
			WithHint("stop them if this cluster is to replace theirs; otherwise stop this server and delete its data directory")
	}
	return nil
}

// comparisonTime is how long the servers get to compare machines with a pool's new generation before the cluster can be resumed.
const comparisonTime = 5 * time.Second

// readAfterComparison reads the state. In a restored cluster, it first waits until the newest change of any pool is comparisonTime old.
// Otherwise a machine that has not been compared with the change yet would be treated as differing from it. It waits likewise after the
// restore itself, until the leader has recorded the differences.
func (s *clusterService) readAfterComparison(ctx context.Context) (*state.Snapshot, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil || snapshot.LastRestore() == nil {
		return snapshot, err
	}
	var wait time.Duration
	// The leader has yet to record what differs, so a preview would list nothing.
	if r := snapshot.Cluster().GetRecovery(); r != nil && !r.GetCompared() && len(r.GetDifferences()) == 0 {
		wait = time.Until(r.GetStarted().AsTime().Add(comparisonTime))
	}
	for pool := range snapshot.Pools() {
		wait = max(wait, time.Until(snapshot.CurrentRevision(pool).GetAt().AsTime().Add(comparisonTime)))
	}
	times.Sleep(ctx, min(wait, comparisonTime))
	return s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
}

// currentRecovery returns the recovery that has not ended, with the access that its end confirms, or nil.
func currentRecovery(s *state.Snapshot) *provisionrv1.Recovery {
	if !s.Recovering() {
		return nil
	}
	recovery := state.ShallowCopy(s.Cluster().GetRecovery())
	recovery.Review = restored.AccessToConfirm(s, time.Now())
	return recovery
}

// lastRecovery returns the latest recovery that has ended, or nil. It recomputes the remaining differences, because an agent may
// connect long after the recovery.
func lastRecovery(s *state.Snapshot) *provisionrv1.Recovery {
	if s.Cluster().GetLastRecovery() == nil {
		return nil
	}
	last := state.ShallowCopy(s.Cluster().GetLastRecovery())
	remaining, _ := restored.Differences(s)
	last.Differences = remaining[:min(len(remaining), state.MaxDifferences)]
	last.Omitted = uint32(len(remaining) - len(last.Differences))
	return last
}

// visibleRecovery filters a recovery, which may be nil, by the caller's permissions. Only admins see the entries about users, tokens,
// keys and the workflow runs that the restore lost.
func visibleRecovery(ctx context.Context, r *provisionrv1.Recovery) *provisionrv1.Recovery {
	if r == nil || auth.CallerOf(ctx).GetRole() == provisionrv1.Role_ROLE_ADMIN {
		return r
	}
	visible := state.ShallowCopy(r)
	visible.Revived, visible.Review = nil, nil
	visible.Differences = slices.DeleteFunc(slices.Clone(r.Differences), func(d *provisionrv1.RecoveryDifference) bool {
		aboutAccess := slices.ContainsFunc(r.Revived, func(revived *provisionrv1.RecoveryDifference) bool { return revived.Kind == d.Kind })
		return aboutAccess || !auth.Sees(ctx, d.GetPool())
	})
	return visible
}
