package consensus

import (
	"errors"

	"github.com/provisionr/provisionr/internal/times"
)

// snapshotChecks is how often per Config.SnapshotInterval a member checks whether it needs an early snapshot.
const snapshotChecks = 60

// snapshotEarly takes snapshots that Raft would take too late, because Raft only counts entries. It takes one after every
// Config.SnapshotBytes or Config.SnapshotRows. It runs until the node closes.
func (n *Node) snapshotEarly() {
	previous := n.config.Store.Read().Version().GetIndex()
	for err := error(nil); ; {
		pause := n.config.SnapshotInterval / snapshotChecks
		if err != nil { // Raft has logged it.
			pause, err = n.config.SnapshotInterval, nil
		}
		if !times.Sleep(n.ctx, pause) {
			return
		}
		s := n.config.Store.Read()
		switch index := s.Version().GetIndex(); {
		case n.appliedBytes.Load() >= n.config.SnapshotBytes:
			n.appliedBytes.Store(0)
			// Retain the entries since the previous snapshot that was triggered by size, so that lagging followers can catch up from
			// the log.
			err = n.snapshot(min(index-previous, n.config.SnapshotThreshold))
			previous = index
		case s.RowsWritten() >= n.rowsSaved.Load()+n.config.SnapshotRows:
			err = n.snapshot(n.config.SnapshotThreshold)
		}
	}
}

// snapshot saves the state and deletes all but the given number of log entries.
func (n *Node) snapshot(keep uint64) error {
	r := n.raft.Load()
	usual := r.ReloadableConfig()
	c := usual
	c.TrailingLogs = keep
	return errors.Join(r.ReloadConfig(c), r.Snapshot().Error(), r.ReloadConfig(usual))
}
