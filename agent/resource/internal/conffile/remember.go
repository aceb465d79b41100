package conffile

import (
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
)

// maxRemembered bounds the file that Remember writes.
const maxRemembered = 8 << 20

// Remember saves the current state of the paths as JSON in stateFile. It does nothing if stateFile already exists.
func Remember(h *host.Host, stateFile string, paths ...string) error {
	if Exists(h, stateFile) {
		return nil
	}
	saved, err := SaveAll(h, paths...)
	if err != nil {
		return err
	}
	return SaveJSON(h, stateFile, saved)
}

// Remembered returns the files that Remember saved, in order. The result is nil if stateFile is missing, and empty but not nil if it
// cannot be read or parsed.
func Remembered(h *host.Host, stateFile string) ([]converge.SavedFile, error) {
	b, err := Read(h, stateFile, maxRemembered)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	saved := []converge.SavedFile{}
	if err != nil || json.Unmarshal(b, &saved) != nil || saved == nil {
		return []converge.SavedFile{}, err // a partly written record counts as empty
	}
	return saved, nil
}
