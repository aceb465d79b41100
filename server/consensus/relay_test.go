package consensus

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

func TestCommitNoticeFollowsItsEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, incoming := newRelay(nil, nil, new(overlap).wait), make(chan raft.RPC)
		go r.run(t.Context(), incoming, func(rpc raft.RPC) { r.deliver(t.Context(), rpc) })
		r.noteCommit(&memberv1.LogPosition{Index: 7, Term: 3})
		synctest.Wait()
		// The same index in another term, an earlier entry, and then the committed one.
		for _, entry := range []*raft.Log{{Index: 7, Term: 2}, {Index: 6, Term: 3}, {Index: 7, Term: 3}} {
			sent := &raft.AppendEntriesRequest{Term: entry.Term, PrevLogEntry: entry.Index - 1, Entries: []*raft.Log{entry}}
			go func() { incoming <- raft.RPC{Command: sent} }()
			if got := (<-r.Consumer()).Command; got != sent {
				t.Fatalf("Raft got %+v before entry %d of term %d", got, entry.Index, entry.Term)
			}
		}
		if got := (<-r.Consumer()).Command.(*raft.AppendEntriesRequest); got.LeaderCommitIndex != 7 || got.PrevLogEntry != 7 || got.PrevLogTerm != 3 {
			t.Errorf("the notice is %+v", got)
		}
	})
}
