package consensus

import (
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// raftFSM is the FSM as Raft calls it.
type raftFSM struct {
	fsm *fsm.FSM
	// restores counts the snapshots that replaced the state, and appliedBytes the data of entries.
	restores, appliedBytes *atomic.Uint64
	// snapshotLevel is set to the feature level of each snapshot that is on disk.
	snapshotLevel *atomic.Uint32
}

// Apply returns a []fsm.Result, which is nil if the FSM has stopped.
func (f raftFSM) Apply(entry *raft.Log) any {
	if !intact(entry) {
		f.fsm.Stop(errs.New(errs.Internal, "log entry %d fails its check", entry.Index).
			WithHint("remove this member from the cluster, delete its data directory and let it join again"))
		return []fsm.Result(nil)
	}
	f.appliedBytes.Add(uint64(len(entry.Data)))
	return f.fsm.Apply(entry.Index, entry.Data)
}

func (f raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	s, err := f.fsm.Snapshot()
	if err != nil {
		return nil, err
	}
	return stored{s, f.snapshotLevel}, nil
}

func (f raftFSM) Restore(r io.ReadCloser) error {
	defer r.Close()
	f.restores.Add(1)
	if err := f.fsm.Restore(r); err != nil {
		return err
	}
	s, err := f.fsm.Snapshot()
	if err == nil {
		f.snapshotLevel.Store(s.FeatureLevel())
	}
	return err
}

// stored implements raft.FSMSnapshot.
type stored struct {
	snapshot *state.Snapshot
	level    *atomic.Uint32
}

func (s stored) Persist(sink raft.SnapshotSink) error {
	if err := s.snapshot.Save(sink); err != nil {
		_ = sink.Cancel()
		return err
	}
	if err := sink.Close(); err != nil {
		return err
	}
	s.level.Store(s.snapshot.FeatureLevel())
	return nil
}

func (stored) Release() {}
