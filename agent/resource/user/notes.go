package user

import (
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// maxNotes bounds each file of notes.
const maxNotes = 4 << 20

// notes is a state file with one record per account name.
type notes[T any] struct {
	host *host.Host
	path string
}

// load returns the records. A corrupt file counts as empty, so its accounts are left alone.
func (n notes[T]) load() (map[string]T, error) {
	b, err := conffile.Read(n.host, n.path, maxNotes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var noted map[string]T
	if json.Unmarshal(b, &noted) != nil || noted == nil {
		noted = make(map[string]T)
	}
	return noted, nil
}

func (n notes[T]) save(noted map[string]T) error {
	b, err := json.Marshal(noted)
	if err != nil {
		return err
	}
	return conffile.Apply(n.host, &conffile.File{Path: n.path, Content: append(b, '\n'), Mode: 0o600})
}
