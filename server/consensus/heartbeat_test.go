package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestHeartbeatOfANewTermGoesThroughTheMainLoop(t *testing.T) {
	g := heartbeatGate{&relay{inbox: make(chan raft.RPC, 2), synced: new(overlap).wait}, &Node{ctx: t.Context()}}
	g.node.raft.Store(new(raft.Raft)) // a follower in term 0
	for term, wantFast := range []bool{true, false} {
		fast := false
		g.route(raft.RPC{Command: &raft.AppendEntriesRequest{Term: uint64(term)}}, func(raft.RPC) { fast = true })
		if queued := len(g.inbox) > 0; fast != wantFast || queued == wantFast {
			t.Errorf("term %d: fast path %t, main loop %t", term, fast, queued)
		}
	}
}
