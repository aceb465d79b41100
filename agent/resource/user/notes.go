package user

import (
	"bytes"
	"encoding/json"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// maxRecordFile is the maximum size of a recordFile, in bytes.
const maxRecordFile = 4 << 20

// recordFile is a state file with one record per account name. Its owner serializes access.
type recordFile[T any] struct {
	host *host.Host
	path string
	// decoded caches the records in content. Every account reads the file, so decoding it each time would take quadratic time.
	content []byte
	decoded map[string]T
}

// view returns the records, which the caller must not modify. A corrupt file counts as empty, so its accounts are left alone.
func (n *recordFile[T]) view() (map[string]T, error) {
	b, err := conffile.ReadOptional(n.host, n.path, maxRecordFile)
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
func (n *recordFile[T]) load() (map[string]T, error) {
	defer func() { n.decoded = nil }()
	return n.view()
}

// save writes the records. It creates the file even if there are none, because Adopt, the one-time migration from agents that kept no
// records, is skipped once the file exists.
func (n *recordFile[T]) save(records map[string]T) error {
	b, err := json.Marshal(records)
	if err != nil {
		return err
	}
	return conffile.Apply(n.host, &conffile.File{Path: n.path, Content: append(b, '\n'), Mode: 0o600})
}
