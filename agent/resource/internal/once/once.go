// Package once records the progress of one-time work, such as initializing a database, so that the work is neither repeated nor
// considered complete after an interruption.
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

// These are the prefixes of the texts that Attempt writes to a Note.
const (
	// Unfinished means that the work has started but has not succeeded.
	Unfinished = "unfinished\n"
	// Misplaced means that the work succeeded, but its result is not at the expected path. The result may be elsewhere, where a second
	// run could overwrite it.
	Misplaced = "nothing in "
)

const maxNote = 4 << 10

// Note is a small state file that records the progress of one piece of work.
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

// Attempt runs work, and reports whether its result exists afterwards. It first sets the note to Unfinished+attempt. If work succeeds
// but resultExists returns false, it sets the note to Misplaced+target. After a success, the caller must replace or remove the note.
func (n Note) Attempt(attempt, target string, work func() error, resultExists func() (bool, error)) (bool, error) {
	if err := n.Write(Unfinished + attempt); err != nil {
		return false, err
	}
	if err := work(); err != nil {
		return false, err
	}
	if exists, err := resultExists(); exists || err != nil {
		return exists, err
	}
	return false, n.Write(Misplaced + target)
}

// HasData reports whether a path exists and is not an empty directory. A directory that contains only lost+found is considered empty.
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

// Predecessor returns the member of the machine's pool with the next lower index. It returns nil on the first member, which runs the
// work that is done once per pool.
func Predecessor(s *desired.State) *agentv1.Member {
	return roster.Predecessor(s.Members[s.Machine.GetPool()], s.Machine.GetIndex())
}
