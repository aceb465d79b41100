package managed

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	// NotesPath lists the paths that the agent has written for a pool's files.
	NotesPath = conffile.StateDir + "/files.json"
	// EditsPath holds, by path, what the agent did to each file of which it has only parts.
	EditsPath = conffile.StateDir + "/parts.json"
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

// Take returns the snapshot of a file, a link or an absent path. It reports false for anything else, and for a file over 1 MiB.
func Take(h *host.Host, path string) (Snapshot, bool) {
	notes, edits, recordErr := records(h)
	file, fileErr := conffile.Save(h, path)
	original, originalErr := conffile.Save(h, conffile.KeptPath(path))
	ok := errors.Join(recordErr, fileErr, originalErr) == nil && conffile.Restorable(file) && conffile.Restorable(original)
	return Snapshot{File: file, Original: original, Noted: slices.Contains(notes, path), Edits: edits[path]}, ok
}

// Differs reports whether the path has another content, mode or owner now.
func (s Snapshot) Differs(h *host.Host) bool {
	now, err := conffile.Save(h, s.File.Path)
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
	err = errors.Join(conffile.SaveJSON(h, NotesPath, notes), conffile.SaveJSON(h, EditsPath, edits), conffile.Restore(h, s.Original))
	if err != nil {
		return err
	}
	return conffile.Restore(h, s.File)
}

func records(h *host.Host) (notes []string, edits map[string]json.RawMessage, err error) {
	edits = map[string]json.RawMessage{}
	err = errors.Join(conffile.LoadJSON(h, NotesPath, MaxRecord, &notes), conffile.LoadJSON(h, EditsPath, MaxRecord, &edits))
	return notes, edits, err
}
