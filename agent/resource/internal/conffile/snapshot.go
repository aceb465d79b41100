package conffile

import (
	"bytes"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/host/selinux"
)

const (
	// NotesPath lists the paths that the agent has written for a pool's files.
	NotesPath = StateDir + "/files.json"
	// EditsPath records, by path, the agent's edits to the files that it manages only in part.
	EditsPath = StateDir + "/parts.json"
	// MaxRecord is the maximum size of NotesPath and of EditsPath, in bytes.
	MaxRecord = 16 << 20
)

// Snapshot is the state of a managed file, saved before a change so that the change can be rolled back if a service fails with it. It
// includes the agent's records about the file, which must be rolled back too: the agent needs them to restore the original when the
// file is removed from the manifest.
type Snapshot struct {
	File converge.SavedFile `json:"file"`
	// Original is the file's backup in KeptDir.
	Original converge.SavedFile `json:"original"`
	// Noted means that NotesPath lists the file.
	Noted bool `json:"noted,omitempty"`
	// Edits is the file's entry in EditsPath.
	Edits json.RawMessage `json:"edits,omitempty"`
}

// TakeSnapshot returns the snapshot of a file, a link or an absent path. It reports false for anything else, and for a file over 1 MiB.
func TakeSnapshot(h *host.Host, path string) (Snapshot, bool) {
	notes, edits, recordErr := loadRecords(h)
	file, fileErr := Save(h, path)
	original, originalErr := Save(h, KeptPath(path))
	ok := errors.Join(recordErr, fileErr, originalErr) == nil && Restorable(file) && Restorable(original)
	return Snapshot{File: file, Original: original, Noted: slices.Contains(notes, path), Edits: edits[path]}, ok
}

// Differs reports whether the file's content, link target, mode or owner has changed since the snapshot.
func (s Snapshot) Differs(h *host.Host) bool {
	now, err := Save(h, s.File.Path)
	sameAccess := now.Mode == s.File.Mode && now.UID == s.File.UID && now.GID == s.File.GID
	return err != nil || !sameAccess || now.Link != s.File.Link || !bytes.Equal(now.Content, s.File.Content)
}

// Restore restores the records, the backup and the file. It writes the file last, so that Differs stays true after a crash halfway.
func (s Snapshot) Restore(h *host.Host) error {
	notes, edits, err := loadRecords(h)
	if err != nil {
		return err
	}
	path := s.File.Path
	notes = slices.DeleteFunc(notes, func(noted string) bool { return noted == path })
	if s.Noted {
		notes = append(notes, path)
	}
	delete(edits, path)
	if s.Edits != nil {
		edits[path] = s.Edits
	}
	err = errors.Join(SaveJSON(h, NotesPath, notes), SaveJSON(h, EditsPath, edits), Restore(h, s.Original))
	if err != nil {
		return err
	}
	if err := Restore(h, s.File); err != nil {
		return err
	}
	// The rewritten backup has the SELinux label of KeptDir, and would keep it when GiveBack renames it.
	selinux.CopyLabel(filepath.Join(h.Root, path), filepath.Join(h.Root, s.Original.Path))
	return nil
}

func loadRecords(h *host.Host) (notes []string, edits map[string]json.RawMessage, err error) {
	edits = map[string]json.RawMessage{}
	err = errors.Join(LoadJSON(h, NotesPath, MaxRecord, &notes), LoadJSON(h, EditsPath, MaxRecord, &edits))
	return notes, edits, err
}
