package pkg

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	statusPath  = "/var/lib/dpkg/status"
	updatesPath = "/var/lib/dpkg/updates"
	// maxStatus bounds dpkg's status file: a full desktop has 5 MiB.
	maxStatus = 64 << 20
)

// status caches dpkg's status file until it changes.
type status struct {
	host *host.Host
	stat syscall.Stat_t
	last *installed
}

func (s *status) read() (*installed, error) {
	st, err := conffile.Stat(s.host, statusPath)
	if err != nil {
		return nil, fmt.Errorf("cannot read the packages' state: %w", err)
	}
	regular := st.Mode&syscall.S_IFMT == syscall.S_IFREG
	if regular && s.last != nil && unchanged(&s.stat, &st) {
		return s.last, nil
	}
	in := newInstalled()
	if err := scanFile(s.host, statusPath, in.add); err != nil {
		return nil, fmt.Errorf("cannot read the packages' state: %w", err)
	}
	s.last, s.stat = in, st
	return s.last, nil
}

// unchanged compares what changes with every write: dpkg renames a new status file into place.
func unchanged(a, b *syscall.Stat_t) bool {
	return a.Ino == b.Ino && a.Size == b.Size && a.Mtim == b.Mtim && a.Ctim == b.Ctim
}

// interrupted reports whether dpkg stopped in mid-transaction: its journal holds numbered files then.
func (s *status) interrupted() (bool, error) {
	names, err := conffile.List(s.host, updatesPath, "[0-9]*")
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return false, nil
	}
	return len(names) > 0, err
}

func newInstalled() *installed {
	return &installed{versions: make(map[string]string, 256), provided: make(map[string]bool), held: make(map[string]bool)}
}

// add records one stanza of the status file.
func (in *installed) add(name string, s stanza) {
	selection, state := s.status()
	if selection == "hold" {
		in.held[name] = true
	}
	switch state {
	case "installed":
	case "", "not-installed", "config-files":
		return
	case "triggers-pending", "triggers-awaited":
		in.broken = append(in.broken, name+" is in "+state)
	default:
		in.broken = append(in.broken, name+" is "+state)
		return
	}
	if _, otherArch := in.versions[name]; !otherArch {
		in.versions[name] = s.version()
	}
	for _, group := range s.relations("Provides") {
		in.provided[group[0].name] = true
	}
}
