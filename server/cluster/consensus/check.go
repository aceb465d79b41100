package consensus

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/internal/errs"
)

// check verifies the snapshot and log before Raft starts, because Raft would panic on an unreadable entry, and would silently fall back
// from a damaged snapshot to an older one. It passes the newest snapshot, if any, to restore; Raft is configured not to restore a
// snapshot itself.
func (s *storage) check(dir string, restore func(io.Reader) error) error {
	snapshot, err := s.restoreNewest(filepath.Join(dir, "snapshots"), restore)
	if err != nil {
		return err
	}
	index, path := snapshot.Index, filepath.Join(dir, logFile)
	return catchDamage("read the Raft log", path, func() error {
		first, err := s.logs.FirstIndex()
		if err != nil {
			return err
		}
		last, err := s.logs.LastIndex()
		if err != nil {
			return err
		}
		if first > index+1 {
			return fmt.Errorf("it begins at entry %d, the snapshot ends at %d", first, index)
		}
		// Check only the entries after the snapshot. Earlier entries are not needed, and may have a gap after a restore.
		for i := index + 1; i <= last; i++ {
			var entry raft.Log
			if err := s.logs.GetLog(i, &entry); err != nil {
				return fmt.Errorf("entry %d: %w", i, err)
			}
			if entry.Index != i || !intact(&entry) {
				return fmt.Errorf("entry %d fails its check", i)
			}
		}
		// A crash may have interrupted the installation of the snapshot.
		return s.rebase(position{index, snapshot.Term})
	})
}

// restoreNewest passes the newest snapshot to restore and returns its metadata, which is zero if there is none.
func (s *storage) restoreNewest(dir string, restore func(io.Reader) error) (newest raft.SnapshotMeta, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return newest, diskError("read the snapshots", err)
	}
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		path := filepath.Join(dir, e.Name())
		var meta raft.SnapshotMeta
		data, err := os.ReadFile(filepath.Join(path, "meta.json"))
		if err == nil {
			err = json.Unmarshal(data, &meta)
		}
		if err != nil {
			return newest, badSnapshot(path, err)
		}
		// Order snapshots as Raft does.
		if cmp.Or(cmp.Compare(meta.Term, newest.Term), cmp.Compare(meta.Index, newest.Index), cmp.Compare(meta.ID, newest.ID)) > 0 {
			newest = meta
		}
	}
	if newest.ID == "" {
		return newest, nil
	}
	path := filepath.Join(dir, newest.ID)
	_, contents, err := s.snapshots.Open(newest.ID)
	if err != nil {
		return newest, badSnapshot(path, err)
	}
	defer contents.Close()
	// A snapshot of a higher feature level is not damaged.
	if err = restore(contents); err != nil && !errs.Is(err, errs.Unsupported) {
		return newest, badSnapshot(path, err)
	}
	return newest, err
}

func badSnapshot(path string, err error) *errs.Error {
	return errs.New(errs.Internal, "cannot read the snapshot %s: %w", path, err).
		WithHint(damagedHint)
}
