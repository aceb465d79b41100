package pkg

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/linux"
)

const (
	statusPath  = "/var/lib/dpkg/status"
	updatesPath = "/var/lib/dpkg/updates"
	// maxLine bounds a line of the status file. The longest in Debian, with thousands of Provides, are far shorter.
	maxLine = 16 << 20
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
	file, err := conffile.Open(s.host, statusPath)
	if err != nil {
		return nil, fmt.Errorf("cannot read the packages' state: %w", err)
	}
	defer file.Close()
	in, err := parseStatus(file)
	if err != nil {
		return nil, fmt.Errorf("cannot read the packages' state: %w", err)
	}
	s.last, s.stat = in, st
	return s.last, nil
}

// unchanged reports whether two stat results describe the same version of the status file. dpkg renames a new file into place at each
// write.
func unchanged(a, b *syscall.Stat_t) bool {
	return a.Ino == b.Ino && a.Size == b.Size && linux.Mtime(a).Equal(linux.Mtime(b)) && linux.Ctime(a).Equal(linux.Ctime(b))
}

// interrupted reports whether dpkg stopped in mid-transaction: its journal holds numbered files then.
func (s *status) interrupted() (bool, error) {
	names, err := conffile.List(s.host, updatesPath, "[0-9]*")
	if errors.Is(err, fs.ErrPermission) {
		return false, nil
	}
	return len(names) > 0, err
}

// entry holds the fields of a package in the status file that the agent needs (dpkg(1), deb-control(5)).
type entry struct{ name, status, version, provides string }

// parseStatus parses dpkg's status file, which is much faster than running dpkg-query.
func parseStatus(r io.Reader) (*installed, error) {
	in := &installed{versions: make(map[string]string, 256), provided: make(map[string]bool), held: make(map[string]bool)}
	in.provides = make(map[string][]string)
	var e entry
	fields := map[string]*string{"Package": &e.name, "Status": &e.status, "Version": &e.version, "Provides": &e.provides}
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 16<<10), maxLine)
	for lines.Scan() {
		// An empty line ends a package's entry.
		if len(lines.Bytes()) == 0 {
			in.add(e)
			e = entry{}
		}
		key, value, _ := bytes.Cut(lines.Bytes(), []byte(":"))
		if field := fields[string(key)]; field != nil {
			*field = string(bytes.TrimSpace(value))
		}
	}
	in.add(e)
	return in, lines.Err()
}

// add records one package. Its status has three words, such as "hold ok installed".
func (in *installed) add(e entry) {
	name, words := e.name, strings.Fields(e.status)
	if name == "" || len(words) != 3 {
		return
	}
	selection, state := words[0], words[2]
	if selection == "hold" {
		in.held[name] = true
	}
	switch state {
	case "installed":
	case "not-installed", "config-files":
		return
	// The package needs a repair, but is configured, so it is also recorded as installed below.
	case "triggers-pending", "triggers-awaited":
		in.broken = append(in.broken, name+" is in "+state)
	default:
		in.broken = append(in.broken, name+" is "+state)
		return
	}
	if _, otherArch := in.versions[name]; !otherArch {
		in.versions[name] = e.version
	}
	for relation := range strings.SplitSeq(e.provides, ",") {
		if virtual, _, _ := strings.Cut(strings.TrimSpace(relation), " "); virtual != "" {
			in.provided[virtual] = true
			in.provides[name] = append(in.provides[name], virtual)
		}
	}
}
