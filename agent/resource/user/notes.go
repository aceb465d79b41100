package user

import (
	"bytes"
	"encoding/json"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// maxNotes bounds each file of notes.
const maxNotes = 4 << 20

// notes is a state file with one record per account name. Its owner serializes access.
type notes[T any] struct {
	host *host.Host
	path string
	// decoded caches the records in content. Every account reads the file, so decoding it each time would take quadratic time.
	content []byte
	decoded map[string]T
}

// view returns the records, which the caller must not modify. A corrupt file counts as empty, so its accounts are left alone.
func (n *notes[T]) view() (map[string]T, error) {
	b, err := conffile.ReadOptional(n.host, n.path, maxNotes)
	if err != nil {
		return nil, err
	}
	if n.decoded == nil || !bytes.Equal(b, n.content) {
		n.content, n.decoded = b, nil
		if json.Unmarshal(b, &n.decoded) != nil || n.decoded == nil {
			n.decoded = make(map[string]T)
		}
	}
	return n.decoded, nil
}

// load is like view, but the caller owns the result.
func (n *notes[T]) load() (map[string]T, error) {
	defer func() { n.decoded = nil }()
	return n.view()
}

// save writes the file even without records, because its existence shows that Adopt has run.
func (n *notes[T]) save(noted map[string]T) error {
	b, err := json.Marshal(noted)
	if err != nil {
		return err
	}
	return conffile.Apply(n.host, &conffile.File{Path: n.path, Content: append(b, '\n'), Mode: 0o600})
}
