package consensus

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// ownHeader is the header of the Raft messages that this package constructs itself.
var ownHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// relay sits between Raft and its network transport. It adds what hashicorp/raft has no API for: starting an election, and knowing
// which followers answered a recent request. See docs/adr/0011-raft-additions.md.
type relay struct {
	*raft.NetworkTransport
	inbox chan raft.RPC
	// synced waits until the local log is durable: see [overlap].
	synced func() error

	// sent numbers the outgoing AppendEntries requests.
	sent     atomic.Uint64
	mu       sync.Mutex
	accepted map[raft.ServerID]progress
}

func newRelay(network *raft.NetworkTransport, synced func() error) *relay {
	return &relay{NetworkTransport: network, inbox: make(chan raft.RPC), accepted: map[raft.ServerID]progress{}, synced: synced}
}

// Consumer returns the channel from which Raft reads incoming requests. It gets only the requests that are passed to deliver.
func (r *relay) Consumer() <-chan raft.RPC { return r.inbox }

// run passes incoming requests to receive until ctx ends.
func (r *relay) run(ctx context.Context, receive func(raft.RPC)) {
	for {
		select {
		case <-ctx.Done():
			return
		case rpc := <-r.NetworkTransport.Consumer():
			receive(rpc)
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

// roundTrip gives Raft a request and waits for its response.
func (r *relay) roundTrip(ctx context.Context, request any, body io.Reader) raft.RPCResponse {
	response := make(chan raft.RPCResponse, 1)
	r.deliver(ctx, raft.RPC{Command: request, Reader: body, RespChan: response})
	select {
	case answer := <-response:
		return answer
	case <-ctx.Done():
		return raft.RPCResponse{Error: raft.ErrRaftShutdown}
	}
}

// deliver passes a request to Raft's main loop, once the local log is synced to disk.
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
