package consensus

import (
	"io"

	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// raftFSM adapts the node's state machine to the raft.FSM interface.
type raftFSM struct{ *Node }

// Apply returns a []fsm.Result, which is nil if the FSM has stopped.
func (f raftFSM) Apply(entry *raft.Log) any {
	if !intact(entry) {
		f.config.FSM.Stop(errs.New(errs.Internal, "log entry %d fails its check", entry.Index).
			WithHint("remove this member from the cluster, delete its data directory and let it join again"))
		return []fsm.Result(nil)
	}
	f.appliedBytes.Add(uint64(len(entry.Data)))
	results := f.config.FSM.Apply(entry.Index, entry.Data)
	f.commands.Add(uint64(len(results)))
	return results
}

// Commands returns how many commands this process has applied. An entry of the log holds any number of them.
func (n *Node) Commands() uint64 { return n.commands.Load() }

func (f raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	s, err := f.config.FSM.Snapshot()
	if err != nil {
		return nil, err
	}
	// Fail instead of waiting: the snapshot that is being installed needs this goroutine, so waiting would deadlock.
	if !f.snapshotting.TryAcquire(1) {
		return nil, errs.New(errs.Unavailable, "another snapshot is being installed")
	}
	f.rowsSaved.Store(s.RowsWritten())
	return fsmSnapshot{s, func() { f.snapshotting.Release(1) }}, nil
}

func (f raftFSM) Restore(r io.ReadCloser) error {
	defer r.Close()
	f.restores.Add(1)
	if err := f.config.FSM.Restore(r); err != nil {
		return err
	}
	s, err := f.config.FSM.Snapshot()
	if err == nil {
		f.rowsSaved.Store(s.RowsWritten())
	}
	return err
}

// fsmSnapshot implements raft.FSMSnapshot.
type fsmSnapshot struct {
	snapshot *state.Snapshot
	release  func()
}

func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.snapshot.Save(sink); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

func (s fsmSnapshot) Release() { s.release() }
