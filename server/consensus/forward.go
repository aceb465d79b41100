package consensus

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/internal/errs"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/fsm"
)

// forward sends a batch of requests to the leader in one call. Retrying is left to each request's caller.
func (n *Node) forward(requests []*raftlogv1.Request) ([]fsm.Result, error) {
	ctx, cancel := context.WithTimeout(n.ctx, writeTimeout)
	defer cancel()
	return callLeader(ctx, n,
		func(ctx context.Context) ([]fsm.Result, error) { return n.proposer.submit(ctx, requests) },
		func(ctx context.Context, leader memberv1.MemberServiceClient) ([]fsm.Result, error) {
			resp, err := leader.Propose(ctx, &memberv1.ProposeRequest{Requests: requests})
			if err != nil {
				return nil, err
			}
			if len(resp.GetResults()) != len(requests) {
				return nil, errs.New(errs.Internal, "the leader answered %d results for %d requests", len(resp.GetResults()), len(requests))
			}
			return resultsFrom(resp.GetResults()), nil
		})
}

// readRound is one request for the leader's read index, shared by all readers that arrived before it was sent.
type readRound struct {
	done  chan struct{}
	index uint64
	err   error
}

// readRounds hands the next round to waiting readers.
type readRounds chan *readRound

// serveReads runs one round at a time, whenever a reader waits, until the node closes.
func (n *Node) serveReads(rounds readRounds, verify bool) {
	for {
		round := &readRound{done: make(chan struct{})}
		select {
		case rounds <- round:
		case <-n.ctx.Done():
			return
		}
		for waiting := true; waiting; {
			select {
			case rounds <- round:
			default:
				waiting = false
			}
		}
		round.index, round.err = n.askReadIndex(verify)
		close(round.done)
	}
}

func (n *Node) askReadIndex(verify bool) (uint64, error) {
	ctx, cancel := context.WithTimeout(n.ctx, readTimeout)
	defer cancel()
	return callLeader(ctx, n,
		func(ctx context.Context) (uint64, error) { return n.ReadIndexLocal(ctx, verify) },
		func(ctx context.Context, leader memberv1.MemberServiceClient) (uint64, error) {
			resp, err := leader.ReadIndex(ctx, &memberv1.ReadIndexRequest{Verify: verify})
			return resp.GetIndex(), err
		})
}

// joinRound returns the read index of the next round.
func (n *Node) joinRound(ctx context.Context, rounds readRounds) (uint64, error) {
	var round *readRound
	select {
	case round = <-rounds:
	case <-n.ctx.Done():
		return 0, raft.ErrRaftShutdown
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	select {
	case <-round.done:
		return round.index, round.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}
