package cluster

import (
	"context"
	"crypto/rand"
	"log/slog"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// featureLevelRaiser is the leader's loop that raises the cluster's feature level, the number that determines which commands may be
// written to the Raft log. It raises the level as soon as every server offers a higher one: see [ownRecord.offeredLevel].
type featureLevelRaiser struct {
	store  *state.Store
	raft   proposer
	caller *provisionrv1.Caller
	log    *slog.Logger
}

// proposer commits commands.
type proposer interface {
	Do(ctx context.Context, caller *provisionrv1.Caller, requestID string, cmd *raftlogv1.Command) (*provisionrv1.Version, error)
}

// run raises the level during one term as leader.
func (l *featureLevelRaiser) run(ctx context.Context) error {
	return runOnChange(ctx, l.store, l.raise, state.TableMembers, state.TableCluster)
}

// raise commits the next feature level if there is one, and returns the delay before a retry, or 0.
func (l *featureLevelRaiser) raise(ctx context.Context) (again time.Duration) {
	level := nextLevel(l.store.Read())
	if level == 0 {
		return 0
	}
	_, err := l.raft.Do(ctx, l.caller, rand.Text(), &raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{
		SetFeatureLevel: &raftlogv1.SetFeatureLevel{Level: level},
	}})
	if err != nil && ctx.Err() == nil {
		l.log.Warn("cannot raise the feature level; trying again", "level", level, "err", err)
		return admitRetry
	}
	return 0
}

// nextLevel returns the highest level that all members offer, or 0 if the cluster has reached it.
func nextLevel(s *state.Snapshot) uint32 {
	if s.Cluster() == nil {
		return 0
	}
	level := uint32(0)
	for m := range s.Members() {
		if level == 0 || m.GetFeatureLevel() < level {
			level = m.GetFeatureLevel()
		}
	}
	if level <= s.Cluster().GetFeatureLevel() {
		return 0
	}
	return level
}
