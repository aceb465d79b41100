package conffile

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
)

const (
	// NotesPath lists the paths that the agent has written for a pool's files.
	NotesPath = StateDir + "/files.json"
	// EditsPath holds, by path, what the agent did to each file of which it has only parts.
	EditsPath = StateDir + "/parts.json"
	// MaxRecord bounds each of them.
	MaxRecord = 16 << 20
)

// Snapshot is a file together with what the agent needs to give it back when it leaves the manifest.
type Snapshot struct {
	File     converge.SavedFile `json:"file"`
	Original converge.SavedFile `json:"original"`
	Noted    bool               `json:"noted,omitempty"`
	Edits    json.RawMessage    `json:"edits,omitempty"`
}

// TakeSnapshot returns the snapshot of a file, a link or an absent path. It reports false for anything else, and for a file over 1 MiB.
func TakeSnapshot(h *host.Host, path string) (Snapshot, bool) {
	notes, edits, recordErr := records(h)
	file, fileErr := Save(h, path)
	original, originalErr := Save(h, KeptPath(path))
	ok := errors.Join(recordErr, fileErr, originalErr) == nil && Restorable(file) && Restorable(original)
	return Snapshot{File: file, Original: original, Noted: slices.Contains(notes, path), Edits: edits[path]}, ok
}

// Differs reports whether the path has another content, mode or owner now.
func (s Snapshot) Differs(h *host.Host) bool {
	now, err := Save(h, s.File.Path)
	sameAccess := now.Mode == s.File.Mode && now.UID == s.File.UID && now.GID == s.File.GID
	return err != nil || !sameAccess || now.Link != s.File.Link || !bytes.Equal(now.Content, s.File.Content)
}

// Restore puts everything back. The file comes last, so that the snapshot still differs after a crash in between.
func (s Snapshot) Restore(h *host.Host) error {
	notes, edits, err := records(h)
	if err != nil {
		return err
	}
	path := s.File.Path
	if notes = slices.DeleteFunc(notes, func(noted string) bool { return noted == path }); s.Noted {
		notes = append(notes, path)
	}
	if delete(edits, path); s.Edits != nil {
		edits[path] = s.Edits
	}
	err = errors.Join(SaveJSON(h, NotesPath, notes), SaveJSON(h, EditsPath, edits), Restore(h, s.Original))
	if err != nil {
		return err
	}
	return Restore(h, s.File)
}

func records(h *host.Host) (notes []string, edits map[string]json.RawMessage, err error) {
	edits = map[string]json.RawMessage{}
	err = errors.Join(LoadJSON(h, NotesPath, MaxRecord, &notes), LoadJSON(h, EditsPath, MaxRecord, &edits))
	return notes, edits, err
}
