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
	// olderPollInterval is how often a pool is polled on a server that does not implement Pools.Wait.
	olderPollInterval = time.Second
	// stallTimeout is how long machines may fail without any progress before a wait gives up. It allows for transient failures.
	stallTimeout = time.Minute
)

// waitOnOlderServer emulates one call of Pools.Wait, which servers before version 0.5.0 lack. It sleeps briefly and checks the pool
// once, so it can return WAIT_RESULT_TIMED_OUT before the timeout has expired. The caller then calls it again.
//
// This is the only place where a client, rather than the server, decides whether a change to a pool is complete.
func (c *Client) waitOnOlderServer(ctx context.Context, req *provisionrv1.WaitRequest) (*provisionrv1.WaitResponse, error) {
	times.Sleep(ctx, min(req.GetTimeout().AsDuration(), olderPollInterval))
	pool, err := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: req.Pool, Consistency: provisionrv1.Consistency_CONSISTENCY_LEADER})
	// If the request has a UID, the pool existed earlier, so NotFound is reported below as a deletion.
	if err != nil && (req.Uid == "" || !errs.Is(err, errs.NotFound)) {
		return nil, err
	}
	metadata := pool.GetMetadata()
	resp := &provisionrv1.WaitResponse{
		Uid:        cmp.Or(req.Uid, metadata.GetUid()),
		Generation: cmp.Or(req.Generation, metadata.GetGeneration()),
		Started:    cmp.Or(req.Started, timestamppb.Now()),
	}
	respond := func(result provisionrv1.WaitResult, what string) (*provisionrv1.WaitResponse, error) {
		resp.Result, resp.Message = result, fmt.Sprintf("the change to pool %s %s", req.Pool, what)
		return resp, nil
	}
	// The pool is gone, was recreated under the same name, or is being deleted.
	if metadata.GetUid() != resp.Uid || metadata.GetDeleted() != nil {
		return respond(provisionrv1.WaitResult_WAIT_RESULT_DELETED, "cannot finish, because the pool has been deleted")
	}

	// The oldest servers report no rollout, or a rollout without an outcome. In that case the pool's current generation is checked
	// instead of the requested generation.
	rollout, err := c.Rollouts.GetRollout(ctx, &provisionrv1.GetRolloutRequest{Pool: req.Pool, Generation: resp.Generation})
	if err != nil && !errs.Is(err, errs.Unsupported) {
		return nil, err
	}
	outcome := rollout.GetOutcome()
	resp.EndedBy, resp.Failure = outcome.GetEndedBy(), cmp.Or(outcome.GetFailure(), rollout.GetFailure())
	resp.Remedies = rollout.GetRemedies()
	switch state := outcome.GetState(); {
	case state == provisionrv1.OutcomeState_OUTCOME_STATE_ROLLED_BACK:
		return respond(provisionrv1.WaitResult_WAIT_RESULT_ROLLED_BACK, "was rolled back")
	case state == provisionrv1.OutcomeState_OUTCOME_STATE_SUPERSEDED:
		return respond(provisionrv1.WaitResult_WAIT_RESULT_SUPERSEDED, "was superseded by a newer one")
	// The requested change succeeded before a newer one began, so the pool's current state is irrelevant.
	case state == provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN && rollout.GetGeneration() > resp.Generation:
		return respond(provisionrv1.WaitResult_WAIT_RESULT_REACHED, "is done")
	case rollout.GetState() == "halted":
		return respond(provisionrv1.WaitResult_WAIT_RESULT_HALTED, "is halted: "+rollout.GetReason())
	case isStalled(rollout, resp.Started.AsTime(), time.Now()):
		return respond(provisionrv1.WaitResult_WAIT_RESULT_HALTED, "makes no progress, because machines fail; the servers keep trying")
	}
	switch settled, err := c.isPoolSettled(ctx, pool, rollout); {
	case err != nil:
		return nil, err
	case settled:
		return respond(provisionrv1.WaitResult_WAIT_RESULT_REACHED, "is done")
	}
	return respond(provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT, "is not done yet: "+cmp.Or(pool.GetStatus().GetMessage(), findings.Figures(pool)))
}

// isPoolSettled reports whether a pool is ready, all of its ready machines are up to date and connected, and its old machines are gone.
func (c *Client) isPoolSettled(ctx context.Context, pool *provisionrv1.Pool, rollout *provisionrv1.RolloutStatus) (bool, error) {
	name, generation := pool.GetMetadata().GetName(), pool.GetMetadata().GetGeneration()
	if pool.GetStatus().GetState() != "ready" || pool.GetStatus().GetMachines() > pool.GetSpec().GetSize() {
		return false, nil
	}
	if rollout != nil {
		// Settled is the latest generation that has been released to the whole pool. It lags during a rollout's early waves.
		if rollout.GetGeneration() != generation || rollout.GetSettled() != generation {
			return false, nil
		}
		list, err := c.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{Pool: name})
		if err != nil || slices.ContainsFunc(list.GetMachines(), func(m *provisionrv1.Machine) bool { return isChanging(m, generation) }) {
			return false, err
		}
	}
	// A machine that is recorded as ready but whose agent is silent cannot be relied on to be up to date.
	proofs, err := c.Pools.ListProofs(ctx, &provisionrv1.ListProofsRequest{Pool: name})
	return len(findings.ReadyButSilent(proofs)) == 0, err
}

// isChanging reports whether a machine is still being updated: either it has a turn (permission to interrupt its service), or it is ready
// but has an earlier generation or a pending reboot.
func isChanging(m *provisionrv1.Machine, generation uint64) bool {
	s := m.GetStatus()
	// Until an upgrade has raised the feature level, servers record no proven generation.
	behind := cmp.Or(s.GetProvenGeneration(), s.GetAgent().GetPoolGeneration()) < generation
	if s.GetTurn() != nil {
		return true
	}
	ready := s.GetPhase() == provisionrv1.Phase_PHASE_READY
	return ready && (behind || s.GetReboot() != nil)
}

// isStalled reports whether some machines are failing and no other machine has made progress for stallTimeout. It returns false while one
// of the other machines is within its deadline, because the servers decide when to give up on that machine.
func isStalled(rollout *provisionrv1.RolloutStatus, started, now time.Time) bool {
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
