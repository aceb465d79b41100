// Package once keeps track of work that must not be done twice, nor be taken for done when it stopped half-way.
package once

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The beginnings of the notes that Attempt writes.
const (
	// Unfinished notes that the work has begun and not succeeded.
	Unfinished = "unfinished\n"
	// Misplaced notes that the work succeeded without its result. That may be somewhere else, where a second run could overwrite it.
	Misplaced = "nothing in "
)

const maxNote = 4 << 10

// Note is a file that says how far some work has got.
type Note struct {
	Host *host.Host
	Path string
}

// Read returns the note, or "" if there is none.
func (n Note) Read() (string, error) {
	content, err := conffile.ReadOptional(n.Host, n.Path, maxNote)
	return string(content), err
}

// Write replaces the note.
func (n Note) Write(text string) error {
	return conffile.Apply(n.Host, &conffile.File{Path: n.Path, Content: []byte(text), Mode: 0o600})
}

// Remove removes the note, if there is one.
func (n Note) Remove() error { return conffile.Remove(n.Host, n.Path) }

// Attempt does the work and reports whether its result is there. The note is Unfinished+attempt from the start, and becomes
// Misplaced+target if the result is missing. After a success the caller replaces it.
func (n Note) Attempt(attempt, target string, work func() error, there func() (bool, error)) (bool, error) {
	if err := n.Write(Unfinished + attempt); err != nil {
		return false, err
	}
	if err := work(); err != nil {
		return false, err
	}
	if is, err := there(); is || err != nil {
		return is, err
	}
	return false, n.Write(Misplaced + target)
}

// HasData reports whether a path is anything but missing or an empty directory. A new file system counts as empty.
func HasData(h *host.Host, name string) (bool, error) {
	name = filepath.Join(h.Root, name)
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if info, err := os.Stat(name); err != nil || !info.IsDir() {
		return true, err
	}
	dir, err := os.Open(name)
	if err != nil {
		return true, err
	}
	defer dir.Close()
	entries, err := dir.Readdirnames(2)
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return !slices.Equal(entries, []string{"lost+found"}), err
}

// Predecessor returns the member of the machine's pool with the next lower number, or nil on the first, which does the work of the pool.
func Predecessor(s *desired.State) *agentv1.Member {
	return roster.Predecessor(s.Members[s.Machine.GetPool()], s.Machine.GetIndex())
}
