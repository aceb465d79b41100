package consensus

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/provisionr/provisionr/internal/fsync"
)

// logStore is the Raft log. It consists of a bolt file and a write-ahead journal, which makes appending the newest entries cheaper.
// Entries move from the journal to bolt when the journal is full, before anything is deleted, and when the store is closed or opened.
// See docs/adr/0001-raft-log-store.md.
type logStore struct {
	bolt        *raftboltdb.BoltStore
	journalPath string
	encoding    codec.MsgpackHandle
	// recent are the consecutive entries that only the journal has.
	recent atomic.Pointer[[]*raft.Log]

	// overlap lets the leader sync the journal concurrently with replication.
	overlap overlap

	// mu serialises writes.
	mu sync.Mutex
	// journal is nil until it is needed.
	journal *journal
	// record is a buffer that each append reuses.
	record []byte
}

func openLogStore(dir string) (*logStore, error) {
	bolt, err := openBolt("open the Raft log", filepath.Join(dir, logFile))
	if err != nil {
		return nil, err
	}
	l := &logStore{bolt: bolt, journalPath: filepath.Join(dir, journalFile)}
	l.overlap.fatal = func(error) {}
	l.recent.Store(new([]*raft.Log))
	if err := catchDamage("recover the Raft log", l.journalPath, l.recover); err != nil {
		return nil, errors.Join(err, bolt.Close())
	}
	return l, nil
}

// recover moves the entries of a journal that a crash left behind to bolt. Repeating that is harmless.
func (l *logStore) recover() error {
	data, err := os.ReadFile(l.journalPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	records, err := parseJournal(data)
	if err != nil {
		return err
	}
	var all []*raft.Log
	for _, record := range records {
		var entries []*raft.Log
		if err := codec.NewDecoderBytes(record, &l.encoding).Decode(&entries); err != nil {
			return err
		}
		all = append(all, entries...)
	}
	if err := l.bolt.StoreLogs(all); err != nil {
		return err
	}
	return l.removeJournal()
}

func (l *logStore) removeJournal() error {
	return errors.Join(os.Remove(l.journalPath), fsync.Dir(filepath.Dir(l.journalPath)))
}

// StoreLogs appends consecutive entries and syncs them to disk. On a leader, the sync may still be running when it returns; see
// [overlap].
func (l *logStore) StoreLogs(entries []*raft.Log) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.overlap.wait(); err != nil {
		return err
	}
	recent := *l.recent.Load()
	if gap := len(recent) > 0 && entries[0].Index != recent[len(recent)-1].Index+1; gap {
		return l.storeInBolt(entries)
	}
	if l.journal == nil {
		if l.journal, err = createJournal(l.journalPath); err != nil {
			return err
		}
	}
	record := l.record[:0]
	if err := codec.NewEncoderBytes(&record, &l.encoding).Encode(entries); err != nil {
		return err
	}
	if !l.journal.fits(record) {
		return l.storeInBolt(entries)
	}
	l.record = record
	sync, err := l.journal.write(record)
	if err != nil {
		return err
	}
	if err := l.overlap.run(entries, sync); err != nil {
		return err
	}
	l.recent.Store(new(append(recent, entries...)))
	return nil
}

// storeInBolt appends entries directly to bolt. It first empties the journal, which may contain a failed append that recovery would
// write over these entries.
func (l *logStore) storeInBolt(entries []*raft.Log) error {
	if err := l.checkpoint(); err != nil {
		return err
	}
	return l.changeBolt(func() error { return l.bolt.StoreLogs(entries) })
}

// changeBolt runs a write. If the last sync of a transaction fails, bolt returns an error but keeps the change. Raft would then be wrong
// about its own log, so the member stops. It reads the log as it is when it starts again.
func (l *logStore) changeBolt(write func() error) error {
	before := l.boltRange()
	err := write()
	if err != nil && l.boltRange() != before {
		return l.overlap.abandon(diskError("sync the Raft log", err))
	}
	return err
}

func (l *logStore) boltRange() [2]uint64 {
	// These fail only on a closed file.
	first, _ := l.bolt.FirstIndex()
	last, _ := l.bolt.LastIndex()
	return [2]uint64{first, last}
}

// checkpoint moves the journal's entries to bolt.
func (l *logStore) checkpoint() error {
	if err := l.overlap.wait(); err != nil || l.journal == nil {
		return err
	}
	if recent := *l.recent.Load(); len(recent) > 0 {
		if err := l.changeBolt(func() error { return l.bolt.StoreLogs(recent) }); err != nil {
			return err
		}
		l.recent.Store(new([]*raft.Log))
	}
	return l.journal.reset()
}

// DeleteRange deletes the entries from first to last, inclusive. It first moves the journal's entries to bolt.
func (l *logStore) DeleteRange(first, last uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkpoint(); err != nil {
		return err
	}
	return l.changeBolt(func() error { return l.bolt.DeleteRange(first, last) })
}

// GetLog reads an entry, from memory if it is still in the journal and otherwise from bolt.
func (l *logStore) GetLog(index uint64, entry *raft.Log) error {
	if recent := *l.recent.Load(); len(recent) > 0 && recent[0].Index <= index && index <= recent[len(recent)-1].Index {
		*entry = *recent[index-recent[0].Index]
		return nil
	}
	return l.bolt.GetLog(index, entry)
}

// FirstIndex returns the index of the oldest entry in bolt or the journal, or 0 if the log is empty.
func (l *logStore) FirstIndex() (uint64, error) {
	recent := *l.recent.Load()
	index, err := l.bolt.FirstIndex()
	if index == 0 && len(recent) > 0 {
		index = recent[0].Index
	}
	return index, err
}

// LastIndex returns the index of the newest entry in bolt or the journal, or 0 if the log is empty.
func (l *logStore) LastIndex() (uint64, error) {
	if recent := *l.recent.Load(); len(recent) > 0 {
		return recent[len(recent)-1].Index, nil
	}
	return l.bolt.LastIndex()
}

// Close leaves all entries in bolt. If that fails, the journal stays for the next start.
func (l *logStore) Close() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.journal != nil {
		if err = errors.Join(l.checkpoint(), l.journal.file.Close()); err == nil {
			err = l.removeJournal()
		}
	}
	return errors.Join(err, l.bolt.Close())
}
