package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
)

// The heartbeat gate answers a heartbeat of the current term itself, but not one of a newer term. It passes both to Raft's main loop.
func TestOnlyTheMainLoopAnswersAHeartbeatOfANewTerm(t *testing.T) {
	for term, wantAnswer := range []bool{true, false} {
		g := newHeartbeatGate(&Node{ctx: t.Context(), transport: &relay{inbox: make(chan raft.RPC, 1), synced: new(overlap).wait}})
		g.node.raft.Store(new(raft.Raft)) // a follower in term 0
		responses := make(chan raft.RPCResponse, 1)
		g.route(raft.RPC{Command: &raft.AppendEntriesRequest{Term: uint64(term)}, RespChan: responses})
		answered := len(responses) > 0
		forwarded := len(g.inbox) + len(g.answered)
		if answered != wantAnswer || forwarded != 1 {
			t.Errorf("term %d: answered = %t, forwarded = %d; want %t, 1", term, answered, forwarded, wantAnswer)
		}
	}
}
