package consensus

import "github.com/hashicorp/raft"

// heartbeatGate limits Raft's fast path to heartbeats that change neither the term nor the role. That path runs beside Raft's main loop,
// and Shutdown does not wait for it. A term stored there could overwrite a newer one, or find the store closed, which panics.
type heartbeatGate struct {
	*relay
	node *Node
}

// SetHeartbeatHandler implements raft.Transport.
func (g heartbeatGate) SetHeartbeatHandler(fastPath func(raft.RPC)) {
	g.relay.SetHeartbeatHandler(func(rpc raft.RPC) { g.route(rpc, fastPath) })
}

func (g heartbeatGate) route(rpc raft.RPC, fastPath func(raft.RPC)) {
	if r := g.node.raft.Load(); r != nil && r.CurrentTerm() == rpc.Command.(*raft.AppendEntriesRequest).Term && r.State() == raft.Follower {
		fastPath(rpc)
	} else {
		g.deliver(g.node.ctx, rpc)
	}
}
