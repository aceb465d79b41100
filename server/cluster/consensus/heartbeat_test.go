package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestOnlyTheMainLoopAnswersAHeartbeatOfANewTerm(t *testing.T) {
	for term, wantAnswer := range []bool{true, false} {
		g := newHeartbeatGate(&Node{ctx: t.Context(), transport: &relay{inbox: make(chan raft.RPC, 1), synced: new(overlap).wait}})
		g.node.raft.Store(new(raft.Raft)) // a follower in term 0
		responses := make(chan raft.RPCResponse, 1)
		g.route(raft.RPC{Command: &raft.AppendEntriesRequest{Term: uint64(term)}, RespChan: responses})
		if answered := len(responses) > 0; answered != wantAnswer || len(g.inbox)+len(g.answered) != 1 {
			t.Errorf("term %d: answered %t, and %d requests for the main loop", term, answered, len(g.inbox)+len(g.answered))
		}
	}
}
