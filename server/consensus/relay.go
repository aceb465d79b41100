package consensus

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

// maxCommitNotices bounds the notices that wait for Raft. Further ones are dropped, which only costs a commitTimeout.
const maxCommitNotices = 16

// ownHeader begins the messages that this package makes in place of Raft.
var ownHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// relay sits between Raft and its network transport. It adds what hashicorp/raft has no API for: telling a follower of a
// commit, starting an election, and knowing which followers answered a recent request. See docs/adr/0011-raft-additions.md.
type relay struct {
	*raft.NetworkTransport
	inbox   chan raft.RPC
	commits chan *memberv1.LogPosition
	// leads reports whether this member is the leader of a follower in a term.
	leads func(follower raft.ServerID, term uint64) bool
	// synced waits until the local log is durable: see [overlap].
	synced func() error

	// sent numbers the outgoing AppendEntries requests.
	sent     atomic.Uint64
	mu       sync.Mutex
	accepted map[raft.ServerID]progress
}

func newRelay(network *raft.NetworkTransport, leads func(follower raft.ServerID, term uint64) bool, synced func() error) *relay {
	return &relay{
		NetworkTransport: network, inbox: make(chan raft.RPC), commits: make(chan *memberv1.LogPosition, maxCommitNotices),
		accepted: map[raft.ServerID]progress{}, leads: leads, synced: synced,
	}
}

// Consumer implements raft.Transport.
func (r *relay) Consumer() <-chan raft.RPC { return r.inbox }

// noteCommit passes on what the leader said is committed. Leaders of older releases say nothing.
func (r *relay) noteCommit(p *memberv1.LogPosition) {
	select {
	case r.commits <- p:
	default:
	}
}

// run passes incoming requests to receive until ctx ends. Once an entry that is known to be committed has arrived, it gives Raft the
// empty AppendEntries request that the leader would send after commitTimeout. Raft checks its index and term as usual.
func (r *relay) run(ctx context.Context, incoming <-chan raft.RPC, receive func(raft.RPC)) {
	var commit *memberv1.LogPosition
	last := &raft.AppendEntriesRequest{}
	for {
		select {
		case <-ctx.Done():
			return
		case rpc := <-incoming:
			if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
				last = req
			}
			receive(rpc)
		case p := <-r.commits:
			if p.GetIndex() > commit.GetIndex() {
				commit = p
			}
		}
		arrived := commit.GetTerm() == last.Term && commit.GetIndex() <= last.PrevLogEntry+uint64(len(last.Entries))
		if arrived && commit.GetIndex() > last.LeaderCommitIndex {
			r.inject(ctx, &raft.AppendEntriesRequest{
				RPCHeader: last.RPCHeader, Term: last.Term,
				PrevLogEntry: commit.GetIndex(), PrevLogTerm: commit.GetTerm(), LeaderCommitIndex: commit.GetIndex(),
			})
			commit = nil
		}
	}
}

// campaign starts an election as a leadership transfer does, so that other members vote without waiting for their timeouts.
func (r *relay) campaign(ctx context.Context) {
	r.inject(ctx, &raft.TimeoutNowRequest{RPCHeader: ownHeader})
}

// inject gives Raft a request whose response nobody reads.
func (r *relay) inject(ctx context.Context, request any) {
	r.deliver(ctx, raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)})
}

// ask gives Raft a request and waits for its response.
func (r *relay) ask(ctx context.Context, request any, body io.Reader) raft.RPCResponse {
	response := make(chan raft.RPCResponse, 1)
	r.deliver(ctx, raft.RPC{Command: request, Reader: body, RespChan: response})
	select {
	case answer := <-response:
		return answer
	case <-ctx.Done():
		return raft.RPCResponse{Error: raft.ErrRaftShutdown}
	}
}

func (r *relay) deliver(ctx context.Context, rpc raft.RPC) {
	if err := r.synced(); err != nil {
		rpc.Respond(nil, err)
		return
	}
	select {
	case r.inbox <- rpc:
	case <-ctx.Done():
	}
}
