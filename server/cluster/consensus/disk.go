package consensus

import (
	"errors"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// Disk gives offline access to the Raft data directory of a stopped server, for disaster recovery.
type Disk struct {
	dir     string
	storage *storage
	store   *state.Store
	// written is when the last request was made.
	written time.Time
}

// OpenDisk replays the newest snapshot and the whole log of a data directory, which it creates if needed. That includes entries that may
// never have been committed.
func OpenDisk(dir string, logger *slog.Logger) (*Disk, error) {
	store := state.New()
	machine := fsm.New(store, fsm.Level, logger)
	storage, err := openStorage(dir, minFree, newLogger(logger, "storage"), machine.Restore)
	if err != nil {
		return nil, err
	}
	d := &Disk{dir: dir, storage: storage, store: store}
	if err := d.replay(machine); err != nil {
		return nil, errors.Join(err, storage.Close())
	}
	return d, nil
}

// replay applies the entries that follow the snapshot.
func (d *Disk) replay(machine *fsm.FSM) error {
	last, err := d.storage.logs.LastIndex()
	if err != nil {
		return damaged("read the Raft log", d.dir, err)
	}
	for index := d.storage.base.index + 1; index <= last; index++ {
		var entry raft.Log
		if err := d.storage.logs.GetLog(index, &entry); err != nil {
			return damaged("read the Raft log", d.dir, err)
		}
		if entry.Type != raft.LogCommand {
			continue
		}
		d.updateWritten(entry.Data)
		machine.Apply(index, entry.Data)
		if err := machine.Stopped(); err != nil {
			return err
		}
	}
	return nil
}

// updateWritten advances d.written to the newest request of an entry.
func (d *Disk) updateWritten(entry []byte) {
	e := &raftlogv1.Entry{}
	if proto.Unmarshal(entry, e) != nil {
		return // FSM.Apply reports the error.
	}
	for _, r := range e.GetRequests() {
		if at := r.GetTime().AsTime(); at.After(d.written) {
			d.written = at
		}
	}
}

// State returns the replayed state.
func (d *Disk) State() *state.Store { return d.store }

// Written returns the time of the last change, or the zero value if the log has none.
func (d *Disk) Written() time.Time { return d.written }

// Found founds a new single-member cluster: it replaces the directory's contents with the saved state, in a new incarnation (epoch). It
// changes nothing if the member cannot use or decrypt that state, or if it is interrupted.
//
// Unless saved is the directory's own state, it is a restored snapshot that may be out of date, and the cluster starts in recovery
// mode, in which it changes no machines.
func (d *Disk) Found(
	member *provisionrv1.Member, saved *state.Store, takeover *provisionrv1.Takeover, event *provisionrv1.Event,
) (*state.Snapshot, error) {
	// d.store is the directory's own state, so any other store comes from a snapshot.
	restores, level := saved != d.store, saved.Read().FeatureLevel()
	if restores {
		level = fsm.Level
		member = proto.CloneOf(member)
		member.FeatureLevel = level
	}
	alone := state.New()
	tx := alone.Begin()
	tx.Put(member)
	if err := tx.Commit(); err != nil {
		return nil, err
	}
	alone.Publish()
	if err := checkRestorable(alone.Read(), saved.Read()); err != nil {
		return nil, err
	}
	// On a copy of the saved state, replace its servers with this member and record the event.
	scratch := saved.Fork()
	commands := append(carryOver(alone.Read(), saved.Read(), level), &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{
		RecordEvent: &raftlogv1.RecordEvent{Event: event},
	}})
	caller := &provisionrv1.Caller{Name: member.GetMetadata().GetName(), Kind: "server"}
	if err := amend(scratch, caller, commands); err != nil {
		return nil, err
	}
	if level >= state.LevelTakeover {
		if err := setTakeover(scratch, takeover); err != nil {
			return nil, err
		}
	}
	if restores {
		if err := BeginRecovery(scratch, nil, caller); err != nil {
			return nil, err
		}
	}
	return scratch.Read(), d.replace(scratch.Read(), member)
}

// replace makes a snapshot the whole content of the directory, with the member as the only one of the Raft configuration.
func (d *Disk) replace(s *state.Snapshot, member *provisionrv1.Member) error {
	first, err := d.storage.logs.FirstIndex()
	if err != nil {
		return damaged("read the Raft log", d.dir, err)
	}
	last, err := d.storage.logs.LastIndex()
	if err != nil {
		return damaged("read the Raft log", d.dir, err)
	}
	term, err := d.storage.votes.GetUint64([]byte(currentTerm))
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return damaged("read the Raft votes", d.dir, err)
	}
	// A higher index and term supersede the directory's earlier contents.
	term++
	index := max(last, d.storage.base.index, s.Version().GetIndex()) + 1
	if err := d.storage.votes.SetUint64([]byte(currentTerm), term); err != nil {
		return diskError("write the Raft votes", err)
	}
	configuration := raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(member.GetMetadata().GetName()), Address: raft.ServerAddress(member.GetRaftAddress()),
	}}}
	_, transport := raft.NewInmemTransport(raft.ServerAddress(member.GetRaftAddress()))
	sink, err := d.storage.snapshots.Create(raft.SnapshotVersionMax, index, term, configuration, index, transport)
	if err != nil {
		return diskError("write the snapshot", err)
	}
	if err := (fsmSnapshot{snapshot: s}).Persist(sink); err != nil {
		return diskError("write the snapshot", err)
	}
	if last == 0 {
		return nil
	}
	if err := d.storage.logs.DeleteRange(first, last); err != nil {
		return diskError("write the Raft log", err)
	}
	return nil
}

// Close unlocks the directory.
func (d *Disk) Close() error { return d.storage.Close() }
