package hosttest

import (
	"context"
	"crypto/sha256"
	"io"
	"io/fs"
	"sync"

	"github.com/provisionr/provisionr/agent/stored"
)

// Store is an in-memory fake of the content-addressed store in which the servers keep the files of pools' locked package versions. Of
// stored.Files it implements only Get, because machines can only read the store.
type Store struct {
	stored.Files
	contents sync.Map
}

// Add stores a file and returns its digest.
func (s *Store) Add(content []byte) []byte {
	digest := sha256.Sum256(content)
	s.Replace(digest[:], content)
	return digest[:]
}

// Replace sets what is served for a digest.
func (s *Store) Replace(digest, content []byte) { s.contents.Store(string(digest), content) }

// Get implements stored.Files, except that it does not check the digest.
func (s *Store) Get(_ context.Context, digest []byte, w io.Writer) error {
	content, ok := s.contents.Load(string(digest))
	if !ok {
		return fs.ErrNotExist
	}
	_, err := w.Write(content.([]byte))
	return err
}
