package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// olderPollInterval is the pause between two looks at a pool on a server that cannot wait.
	olderPollInterval = time.Second
	// stallTimeout is how long machines may fail without any progress before a wait gives up. It allows for transient failures.
	stallTimeout = time.Minute
)

// waitOnOlderServer stands in for one call of Pools.Wait, which servers before version 0.5.0 lack. It may time out early.
// This is the only place where a client decides whether a pool is done.
func (c *Client) waitOnOlderServer(ctx context.Context, req *provisionrv1.WaitRequest) (*provisionrv1.WaitResponse, error) {
	times.Sleep(ctx, min(req.GetTimeout().AsDuration(), olderPollInterval))
	pool, err := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: req.Pool, Consistency: provisionrv1.Consistency_CONSISTENCY_LEADER})
	if err != nil && (req.Uid == "" || !errs.Is(err, errs.NotFound)) {
		return nil, err
	}
	metadata := pool.GetMetadata()
	verdict := &provisionrv1.WaitResponse{
		Uid:        cmp.Or(req.Uid, metadata.GetUid()),
		Generation: cmp.Or(req.Generation, metadata.GetGeneration()),
		Started:    cmp.Or(req.Started, timestamppb.Now()),
	}
	end := func(result provisionrv1.WaitResult, what string) (*provisionrv1.WaitResponse, error) {
		verdict.Result, verdict.Message = result, fmt.Sprintf("the change to pool %s %s", req.Pool, what)
		return verdict, nil
	}
	if metadata.GetUid() != verdict.Uid || metadata.GetDeleted() != nil {
		return end(provisionrv1.WaitResult_WAIT_RESULT_DELETED, "cannot finish, because the pool has been deleted")
	}

	// The oldest servers report no rollout or no outcome. Their pool's current generation has to stand for the one that was asked for.
	rollout, err := c.Rollouts.GetRollout(ctx, &provisionrv1.GetRolloutRequest{Pool: req.Pool, Generation: verdict.Generation})
	if err != nil && !errs.Is(err, errs.Unsupported) {
		return nil, err
	}
	outcome := rollout.GetOutcome()
	verdict.EndedBy, verdict.Failure = outcome.GetEndedBy(), cmp.Or(outcome.GetFailure(), rollout.GetFailure())
	verdict.Remedies = rollout.GetRemedies()
	switch state := outcome.GetState(); {
	case state == provisionrv1.OutcomeState_OUTCOME_STATE_ROLLED_BACK:
		return end(provisionrv1.WaitResult_WAIT_RESULT_ROLLED_BACK, "was rolled back")
	case state == provisionrv1.OutcomeState_OUTCOME_STATE_SUPERSEDED:
		return end(provisionrv1.WaitResult_WAIT_RESULT_SUPERSEDED, "was superseded by a newer one")
	case state == provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN && rollout.GetGeneration() > verdict.Generation:
		return end(provisionrv1.WaitResult_WAIT_RESULT_REACHED, "is done")
	case rollout.GetState() == "halted":
		return end(provisionrv1.WaitResult_WAIT_RESULT_HALTED, "is halted: "+rollout.GetReason())
	case stalled(rollout, verdict.Started.AsTime(), time.Now()):
		return end(provisionrv1.WaitResult_WAIT_RESULT_HALTED, "makes no progress, because machines fail; the servers keep trying")
	}
	switch settled, err := c.settled(ctx, pool, rollout); {
	case err != nil:
		return nil, err
	case settled:
		return end(provisionrv1.WaitResult_WAIT_RESULT_REACHED, "is done")
	}
	return end(provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT, "is not done yet: "+cmp.Or(pool.GetStatus().GetMessage(), findings.Figures(pool)))
}

// settled reports whether a pool is ready, all of its ready machines are up to date and connected, and its old machines are gone.
func (c *Client) settled(ctx context.Context, pool *provisionrv1.Pool, rollout *provisionrv1.RolloutStatus) (bool, error) {
	name, generation := pool.GetMetadata().GetName(), pool.GetMetadata().GetGeneration()
	if pool.GetStatus().GetState() != "ready" || pool.GetStatus().GetMachines() > pool.GetSpec().GetSize() {
		return false, nil
	}
	if rollout != nil {
		if rollout.GetGeneration() != generation || rollout.GetSettled() != generation {
			return false, nil
		}
		list, err := c.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{Pool: name})
		if err != nil || slices.ContainsFunc(list.GetMachines(), func(m *provisionrv1.Machine) bool { return changing(m, generation) }) {
			return false, err
		}
	}
	proofs, err := c.Pools.ListProofs(ctx, &provisionrv1.ListProofsRequest{Pool: name})
	return len(findings.ReadyButSilent(proofs)) == 0, err
}

// changing reports whether a machine is being interrupted, or is ready with an earlier generation.
func changing(m *provisionrv1.Machine, generation uint64) bool {
	s := m.GetStatus()
	// Until an upgrade has raised the feature level, servers record no proven generation.
	behind := cmp.Or(s.GetProvenGeneration(), s.GetAgent().GetPoolGeneration()) < generation
	return s.GetTurn() != nil || s.GetPhase() == provisionrv1.Phase_PHASE_READY && (behind || s.GetReboot() != nil)
}

// stalled reports whether machines fail and no other has progressed lately. While a machine is within its deadline, the servers decide
// when to give up.
func stalled(rollout *provisionrv1.RolloutStatus, started, now time.Time) bool {
	failing := false
	for _, m := range rollout.GetMachines() {
		if m.GetState() == "failing" {
			failing = true
		} else if now.Before(m.GetDeadline().AsTime()) || now.Sub(m.GetSince().AsTime()) < stallTimeout {
			return false
		}
	}
	return failing && now.Sub(started) >= stallTimeout
}
