package conffile

import (
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
)

// maxNote bounds the file that Remember writes.
const maxNote = 8 << 20

// Remember saves the current state of the paths in the file note, unless that already exists.
func Remember(h *host.Host, note string, paths ...string) error {
	if Exists(h, note) {
		return nil
	}
	saved, err := SaveAll(h, paths...)
	if err != nil {
		return err
	}
	return SaveJSON(h, note, saved)
}

// Remembered returns the files that Remember saved, in order. It is nil if the note is missing, and empty if they are unknown.
func Remembered(h *host.Host, note string) ([]converge.SavedFile, error) {
	b, err := Read(h, note, maxNote)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	saved := []converge.SavedFile{}
	if err != nil || json.Unmarshal(b, &saved) != nil || saved == nil {
		return []converge.SavedFile{}, err // a partly written record counts as empty
	}
	return saved, nil
}
