package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
)

// heartbeatGate answers a leader's heartbeats without waiting for Raft's main loop, but only if they change nothing. A follower in term
// 0 therefore answers a heartbeat of term 0 at once, and leaves one of term 1 to the main loop. In both cases the main loop gets the
// heartbeat exactly once, through g.answered or g.inbox.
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
