package consensus

import "github.com/hashicorp/raft"

// heartbeatGate replaces Raft's fast path for heartbeats. That path changes the term and the role concurrently with Raft's main loop,
// which can make logs diverge (hashicorp/raft issue 695). The gate only reads the term and role, and still responds while the main loop
// waits for the disk.
type heartbeatGate struct {
	*relay
	node *Node
	// answered buffers one heartbeat that has been answered but not yet passed to the main loop.
	answered chan any
}

func newHeartbeatGate(n *Node) heartbeatGate { return heartbeatGate{n.transport, n, make(chan any, 1)} }

// SetHeartbeatHandler ignores the handler that Raft supplies, and installs route instead.
func (g heartbeatGate) SetHeartbeatHandler(func(raft.RPC)) { g.relay.SetHeartbeatHandler(g.route) }

// route answers a heartbeat immediately if this member is a follower in the same term, and queues it so that the main loop also sees
// the contact. Any other heartbeat is left for the main loop to answer.
func (g heartbeatGate) route(rpc raft.RPC) {
	term := rpc.Command.(*raft.AppendEntriesRequest).Term
	if r := g.node.raft.Load(); r == nil || r.CurrentTerm() != term || r.State() != raft.Follower {
		g.deliver(g.node.ctx, rpc)
		return
	}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: ownHeader, Term: term, Success: true}, nil)
	select {
	case g.answered <- rpc.Command:
	default:
	}
}

// run passes answered heartbeats to the main loop until the node closes.
func (g heartbeatGate) run() {
	for {
		select {
		case <-g.node.ctx.Done():
			return
		case request := <-g.answered:
			g.inject(g.node.ctx, request)
		}
	}
}
