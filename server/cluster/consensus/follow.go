package consensus

import (
	"io"
	"slices"

	"github.com/hashicorp/raft"
)

// position identifies a log entry.
type position struct{ index, term uint64 }

// receive passes another member's request to Raft. It adds the rules for followers that raft v1.7.3 lacks, without which a follower can
// be sent the same snapshot for ever, or apply an entry that was never committed. See docs/adr/0011-raft-additions.md.
func (n *Node) receive(rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		if n.snapshotting.Acquire(n.ctx, 1) != nil {
			return
		}
		defer n.snapshotting.Release(1)
		// Do not respond if this node is closing. Raft may then still be reading the snapshot from the connection, and a response would
		// make the transport read the next request from that same connection.
		if answer := n.receiveSnapshot(req, rpc.Reader); n.ctx.Err() == nil {
			rpc.Respond(answer.Response, answer.Error)
		}
		return
	case *raft.AppendEntriesRequest:
		aligned, err := n.align(*req)
		if err != nil {
			rpc.Respond(nil, err)
			return
		}
		rpc.Command = aligned
	}
	n.transport.deliver(n.ctx, rpc)
}

// align adjusts an AppendEntries request for Raft: it caps the commit index, and drops the entries that this member has already
// applied. It stops the member if the leader's log contradicts this member's snapshot.
func (n *Node) align(req raft.AppendEntriesRequest) (*raft.AppendEntriesRequest, error) {
	r := n.raft.Load()
	if req.Term >= r.CurrentTerm() && n.storage.base.contradicts(&req) {
		// This can only follow a restore, the only snapshot that is installed before it is committed. The restoring leader has died,
		// and the other members continued without the restore.
		interrupted := errInterrupted(n.config.DataDir)
		_ = markRestore(n.config.DataDir) // Without the mark, the next start finds out in the same way.
		n.config.FSM.Stop(interrupted)
		return nil, interrupted
	}
	// Raft would commit up to the end of this member's log, of which only this part is known to match the leader's.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	if applied := r.AppliedIndex(); req.PrevLogEntry <= applied {
		// Applied entries match every later leader's. Raft would look them up, and reject the request if only a snapshot has them.
		req.Entries = req.Entries[min(applied-req.PrevLogEntry, uint64(len(req.Entries))):]
		req.PrevLogEntry, req.PrevLogTerm = 0, 0
	}
	return &req, nil
}

// contradicts reports whether a request comes from a log that cannot contain the entry at p, because it has a later term at or before
// p's index.
func (p position) contradicts(req *raft.AppendEntriesRequest) bool {
	conflicts := func(index, term uint64) bool { return index <= p.index && term > p.term }
	return conflicts(req.PrevLogEntry, req.PrevLogTerm) ||
		slices.ContainsFunc(req.Entries, func(e *raft.Log) bool { return conflicts(e.Index, e.Term) })
}

// receiveSnapshot installs a snapshot unless this member has its last entry already, so the state never goes back.
func (n *Node) receiveSnapshot(req *raft.InstallSnapshotRequest, body io.Reader) raft.RPCResponse {
	// Probe with an empty AppendEntries. Raft accepts it if the term is current and the log has the snapshot's last entry, and then
	// applies its own log up to that entry.
	probe, err := n.align(raft.AppendEntriesRequest{
		RPCHeader: req.RPCHeader, Term: req.Term,
		PrevLogEntry: req.LastLogIndex, PrevLogTerm: req.LastLogTerm, LeaderCommitIndex: req.LastLogIndex,
	})
	if err != nil {
		return raft.RPCResponse{Error: err}
	}
	if probed, _ := n.transport.roundTrip(n.ctx, probe, nil).Response.(*raft.AppendEntriesResponse); probed != nil && probed.Success {
		_, err := io.Copy(io.Discard, body) // The leader sends it all before it reads the response.
		return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: ownHeader, Term: probed.Term, Success: true}, Error: err}
	}
	answer := n.transport.roundTrip(n.ctx, req, body)
	if installed, _ := answer.Response.(*raft.InstallSnapshotResponse); installed != nil && installed.Success {
		if err := n.storage.rebase(position{req.LastLogIndex, req.LastLogTerm}); err != nil {
			n.stop(diskError("write the Raft log", err))
		}
	}
	return answer
}

// rebase records that the log continues from a snapshot that ends at the given position. Unless the log contains an entry with that
// index and term, it deletes all entries up to that index. They may never have been committed, yet Raft would retain them and could
// send them to lagging followers.
func (s *storage) rebase(snapshot position) error {
	s.base = snapshot
	first, err := s.cache.FirstIndex()
	if err != nil || first == 0 || first > snapshot.index {
		return err
	}
	var entry raft.Log
	if s.cache.GetLog(snapshot.index, &entry) == nil && entry.Term == snapshot.term {
		return nil
	}
	return s.cache.DeleteRange(first, snapshot.index)
}
