package consensus

import (
	"io"

	"github.com/hashicorp/raft"
)

// receive passes another member's request to Raft. It adds the rules for followers that raft v1.7.3 lacks, without which a follower can
// be sent the same snapshot for ever, or apply an entry that was never committed. See docs/adr/0011-raft-additions.md.
func (n *Node) receive(rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		n.receiveSnapshot(rpc, req)
		return
	case *raft.AppendEntriesRequest:
		rpc.Command = align(*req, n.raft.Load().AppliedIndex())
	}
	n.transport.deliver(n.ctx, rpc)
}

// align adapts a request to a follower that has applied the log up to an index.
func align(req raft.AppendEntriesRequest, applied uint64) *raft.AppendEntriesRequest {
	// Raft would commit up to the end of the follower's log, of which only this part is known to match the leader's.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	if req.PrevLogEntry <= applied {
		// Applied entries match every later leader's. Raft would look them up, and reject the request if only a snapshot has them.
		req.Entries = req.Entries[min(applied-req.PrevLogEntry, uint64(len(req.Entries))):]
		req.PrevLogEntry, req.PrevLogTerm = 0, 0
	}
	return &req
}

// receiveSnapshot installs a snapshot unless this member has its last entry already, so the state never goes back.
func (n *Node) receiveSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	if n.snapshotting.lock(n.ctx) != nil {
		return
	}
	defer n.snapshotting.unlock()
	// Raft accepts this if the term is current and it has the entry, and then applies its own log up to there.
	answer := n.transport.ask(n.ctx, align(raft.AppendEntriesRequest{
		RPCHeader: req.RPCHeader, Term: req.Term,
		PrevLogEntry: req.LastLogIndex, PrevLogTerm: req.LastLogTerm, LeaderCommitIndex: req.LastLogIndex,
	}, n.raft.Load().AppliedIndex()), nil)
	if has, _ := answer.Response.(*raft.AppendEntriesResponse); has != nil && has.Success {
		go func() {
			_, err := io.Copy(io.Discard, rpc.Reader) // The leader sends it all before it reads the response.
			rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: ownHeader, Term: has.Term, Success: true}, err)
		}()
		return
	}
	answer = n.transport.ask(n.ctx, req, rpc.Reader)
	if installed, _ := answer.Response.(*raft.InstallSnapshotResponse); installed != nil && installed.Success {
		if err := n.storage.dropSuperseded(req.LastLogIndex, req.LastLogTerm); err != nil {
			n.stop(diskError("write the Raft log", err))
		}
	}
	rpc.Respond(answer.Response, answer.Error)
}

// dropSuperseded deletes the entries up to a snapshot's last one, unless the log has that very entry. Raft keeps them for followers that
// lag, although some may never have been committed.
func (s *storage) dropSuperseded(index, term uint64) error {
	first, err := s.cache.FirstIndex()
	if err != nil || first == 0 || first > index {
		return err
	}
	var entry raft.Log
	if s.cache.GetLog(index, &entry) == nil && entry.Term == term {
		return nil
	}
	return s.cache.DeleteRange(first, index)
}
