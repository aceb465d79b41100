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
	// recheckInterval is how often a wait is evaluated again when the pool's tables have not changed. Its result also depends on the
	// time, agents' sessions and pool-wide checks, which send no notification.
	recheckInterval = time.Second
)

// Wait blocks until a generation of a pool meets a condition, until that has failed, or until the timeout. Unless the timeout is 0, the
// call counts towards the limit on concurrent watches.
func (s *poolService) Wait(ctx context.Context, req *provisionrv1.WaitRequest) (*provisionrv1.WaitResponse, error) {
	timeout, err := boundedDuration("timeout", req.Timeout, 0, maxPoolWait)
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
		release, err := s.acquireWatch(ctx)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	resp, snapshot, err := s.await(ctx, goal, time.Now().Add(timeout))
	if err != nil {
		return nil, err
	}
	resp.Remedies = remediesAfter(snapshot, req.Pool, resp)
	return resp, nil
}

// goalOf validates a request and returns the goal to wait for, with defaults filled in.
func goalOf(snapshot *state.Snapshot, req *provisionrv1.WaitRequest) (poolview.Goal, error) {
	pool := snapshot.Pool(req.Pool).GetMetadata()
	goal := poolview.NewGoal(snapshot, req.Pool, req.Generation, time.Now())
	goal.UID = cmp.Or(req.Uid, goal.UID)
	goal.Condition = cmp.Or(req.Condition, goal.Condition)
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

// await waits until a goal is reached or has failed, or until the deadline. It returns the result and the snapshot that it is based on.
func (b *base) await(ctx context.Context, goal poolview.Goal, deadline time.Time) (*provisionrv1.WaitResponse, *state.Snapshot, error) {
	if b.NewHasher != nil {
		goal.DesiredHash = b.NewHasher()
	}
	for {
		changed := b.State.Watch(b.poolChanges.tables...)
		snapshot, sessions := b.State.Read(), sync.OnceValues(b.Agents.Connected)
		goal.Connected = func(id string) bool {
			connected, complete := sessions()
			// If some server's sessions are unknown, the agent may be connected there.
			return connected[id] || !complete
		}
		resp, timeLeft := b.statuses.Verdict(snapshot, goal, time.Now()), time.Until(deadline)
		if resp.GetResult() != poolview.Undecided || timeLeft <= 0 {
			return resp, snapshot, nil
		}
		interval, cancel := context.WithTimeout(ctx, min(timeLeft, recheckInterval))
		_ = waitForChange(interval, changed) // Evaluate again after a change or a timeout alike.
		cancel()
		if ctx.Err() != nil {
			// This server is stopping, or the caller has disconnected.
			return nil, nil, errs.New(errs.Unavailable, "the wait was interrupted, and %s", resp.GetMessage()).WithHint(waitAgainHint)
		}
	}
}

const waitAgainHint = "repeat the request to wait again"

// remediesAfter returns the CLI commands to suggest to the user after a wait has failed.
func remediesAfter(snapshot *state.Snapshot, pool string, resp *provisionrv1.WaitResponse) []*provisionrv1.Remedy {
	switch resp.GetResult() {
	case poolview.Halted:
		// The cluster was restored from a snapshot, and changes no machines until it is resumed.
		if snapshot.Recovering() {
			return []*provisionrv1.Remedy{{Command: "provisionr cluster resume", Effect: "shows what differs from the snapshot, and asks"}}
		}
		details := &provisionrv1.Remedy{Command: "provisionr rollout status " + pool, Effect: "shows the details"}
		return append(why.Rollout(snapshot, snapshot.Pool(pool), time.Now()).GetRemedies(), details)
	case poolview.RolledBack:
		diff := fmt.Sprintf("provisionr diff %s %d %d", pool, resp.GetEndedBy(), resp.GetGeneration())
		return []*provisionrv1.Remedy{{Command: diff, Effect: "shows what was taken back"}}
	case poolview.Superseded:
		return []*provisionrv1.Remedy{{Command: "provisionr rollout history " + pool, Effect: "shows who changed what"}}
	}
	return nil
}
