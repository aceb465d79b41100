package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	maxPoolWait = time.Hour
	// verdictInterval is how often a wait looks at what no write to a pool announces: the time, agents' sessions and pool-wide checks.
	verdictInterval = time.Second
)

// Wait counts as a watch, unless it returns at once.
func (s *poolService) Wait(ctx context.Context, req *provisionrv1.WaitRequest) (*provisionrv1.WaitResponse, error) {
	timeout, err := bounded("timeout", req.Timeout, 0, maxPoolWait)
	if err != nil {
		return nil, err
	}
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	goal, err := goalOf(snapshot, req)
	if err != nil {
		return nil, err
	}
	if timeout > 0 {
		leave, err := s.enterWatch(ctx)
		if err != nil {
			return nil, err
		}
		defer leave()
	}
	verdict, snapshot, err := s.await(ctx, goal, time.Now().Add(timeout))
	if err != nil {
		return nil, err
	}
	verdict.Remedies = remediesAfter(snapshot, req.Pool, verdict)
	return verdict, nil
}

// goalOf checks a request and fills in its defaults.
func goalOf(snapshot *state.Snapshot, req *provisionrv1.WaitRequest) (poolview.Goal, error) {
	goal, pool := poolview.NewGoal(snapshot, req.Pool, req.Generation, time.Now()), snapshot.Pool(req.Pool).GetMetadata()
	goal.UID, goal.Condition = cmp.Or(req.Uid, goal.UID), cmp.Or(req.Condition, goal.Condition)
	if req.Started != nil {
		goal.Started = req.Started.AsTime()
	}
	switch {
	case !slices.Contains([]provisionrv1.ConditionType{poolview.Available, poolview.UpToDate, poolview.Settled}, goal.Condition):
		return goal, errs.New(errs.Invalid, "cannot wait for the condition %s", goal.Condition).
			WithHint("use %s, %s or %s", poolview.Available, poolview.UpToDate, poolview.Settled)
	case req.Started != nil && !req.Started.IsValid():
		return goal, errs.New(errs.Invalid, "cannot accept started: it is not a valid time")
	case pool == nil && req.Uid == "":
		return goal, notFound("pool", req.Pool)
	case goal.UID == pool.GetUid() && goal.Generation > pool.GetGeneration():
		return goal, errs.New(errs.NotFound, "pool %s has no generation %d: it is at %d", req.Pool, goal.Generation, pool.GetGeneration())
	}
	return goal, nil
}

// await returns the verdict on a goal and the state that it is about, as soon as it is decided or the deadline has passed.
func (b *base) await(ctx context.Context, goal poolview.Goal, deadline time.Time) (*provisionrv1.WaitResponse, *state.Snapshot, error) {
	if b.NewHasher != nil {
		goal.DesiredHash = b.NewHasher()
	}
	for {
		changed := b.State.Watch(b.pools.tables...)
		snapshot, sessions := b.State.Read(), sync.OnceValues(b.Agents.Connected)
		goal.Connected = func(id string) bool {
			connected, complete := sessions()
			return connected[id] || !complete
		}
		verdict, left := b.statuses.Verdict(snapshot, goal, time.Now()), time.Until(deadline)
		if verdict.GetResult() != poolview.Undecided || left <= 0 {
			return verdict, snapshot, nil
		}
		interval, cancel := context.WithTimeout(ctx, min(left, verdictInterval))
		_ = next(interval, changed) // The end of the interval is a reason to look again, too.
		cancel()
		if ctx.Err() != nil {
			// This server is stopping, or the caller has left.
			return nil, nil, errs.New(errs.Unavailable, "the wait was interrupted, and %s", verdict.GetMessage()).WithHint(waitAgain)
		}
	}
}

const waitAgain = "repeat the request to wait again"

// remediesAfter returns the commands that help after a wait has failed.
func remediesAfter(snapshot *state.Snapshot, pool string, verdict *provisionrv1.WaitResponse) []*provisionrv1.Remedy {
	switch verdict.GetResult() {
	case poolview.Halted:
		if snapshot.Recovering() {
			return []*provisionrv1.Remedy{{Command: "provisionr cluster resume", Effect: "shows what differs from the snapshot, and asks"}}
		}
		details := &provisionrv1.Remedy{Command: "provisionr rollout status " + pool, Effect: "shows the details"}
		return append(why.Rollout(snapshot, snapshot.Pool(pool), time.Now()).GetRemedies(), details)
	case poolview.RolledBack:
		diff := fmt.Sprintf("provisionr diff %s %d %d", pool, verdict.GetEndedBy(), verdict.GetGeneration())
		return []*provisionrv1.Remedy{{Command: diff, Effect: "shows what was taken back"}}
	case poolview.Superseded:
		return []*provisionrv1.Remedy{{Command: "provisionr rollout history " + pool, Effect: "shows who changed what"}}
	}
	return nil
}
