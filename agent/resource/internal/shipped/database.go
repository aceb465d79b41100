package shipped

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/host/dpkg"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	infoDir = "/var/lib/dpkg/info/"
	maxList = 64 << 20
)

// Database is dpkg's database. It is empty on a machine without dpkg.
type Database struct {
	dpkg.Packages
	host *host.Host
}

// Changed returns when the database was last written, or zero if there is none.
func Changed(h *host.Host) time.Time { return Modified(h, dpkg.StatusPath) }

// Modified returns when a file was last written, or zero if it is missing.
func Modified(h *host.Host, name string) time.Time {
	info, err := os.Stat(filepath.Join(h.Root, name))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// Read reads the database.
func Read(h *host.Host) (Database, error) {
	db := Database{host: h}
	status, err := conffile.Open(h, dpkg.StatusPath)
	if errors.Is(err, fs.ErrNotExist) {
		return db, nil
	} else if err != nil {
		return db, err
	}
	defer status.Close()
	db.Packages, err = dpkg.Parse(status)
	return db, err
}

func (db Database) infoPath(name, ending string) string {
	if qualified := infoDir + name + ":" + db.Packages[name].Architecture + ending; !Modified(db.host, qualified).IsZero() {
		return qualified
	}
	return infoDir + name + ending
}

// Unpacked returns when dpkg last unpacked a package. It writes the list of files once they are all in place.
func (db Database) Unpacked(name string) time.Time {
	return Modified(db.host, db.infoPath(name, ".list"))
}

// Paths returns the files, links and directories of a package.
func (db Database) Paths(name string) ([]string, error) {
	return readLines(db.host, db.infoPath(name, ".list"))
}

func readLines(h *host.Host, name string) ([]string, error) {
	content, err := conffile.ReadOptional(h, name, maxList)
	return strings.FieldsFunc(string(content), func(r rune) bool { return r == '\n' }), err
}

// files returns the files, links and empty directories of a package, without its configuration files.
func (db Database) files(name string) (files []file, err error) {
	paths, pathsErr := db.Paths(name)
	lines, sumsErr := readLines(db.host, db.infoPath(name, ".md5sums"))
	conffiles, err := readLines(db.host, db.infoPath(name, ".conffiles"))
	sums, parents := make(map[string]string), make(map[string]bool)
	for _, line := range lines {
		sum, relative, _ := strings.Cut(line, "  ")
		sums[path.Join("/", relative)] = sum
	}
	for _, p := range paths {
		parents[path.Dir(p)] = true
	}
	for _, p := range paths {
		if !parents[p] && !slices.Contains(conffiles, p) {
			files = append(files, file{Path: strings.Clone(p), MD5: strings.Clone(sums[p])})
		}
	}
	return files, errors.Join(pathsErr, sumsErr, err)
}

// A Diversion makes dpkg unpack a file elsewhere (dpkg-divert(1)).
type Diversion struct{ From, To string }

// Diversions returns all diversions.
func Diversions(h *host.Host) (all []Diversion, err error) {
	lines, err := readLines(h, "/var/lib/dpkg/diversions")
	for ; len(lines) >= 3; lines = lines[3:] {
		all = append(all, Diversion{lines[0], lines[1]})
	}
	return all, err
}

var filterOption = regexp.MustCompile(`^path-(exclude|include)[=\s]\s*["']?(.*?)["']?\s*$`)

// exclusions returns a test for the paths that dpkg is configured to leave out. The last pattern that matches decides, and its
// wildcards match slashes too (dpkg(1)).
func exclusions(h *host.Host) (func(name string) bool, error) {
	const conf = "/etc/dpkg/dpkg.cfg"
	names, err := conffile.Regular(h, conf+".d", "*")
	for i := range names {
		names[i] = conf + ".d/" + names[i]
	}
	var filters [][]string
	for _, name := range append(names, conf) {
		lines, readErr := readLines(h, name)
		err = errors.Join(err, readErr)
		for _, line := range lines {
			if match := filterOption.FindStringSubmatch(line); match != nil {
				filters = append(filters, match)
			}
		}
	}
	// Replace the slashes so that the wildcards of path.Match cross them, and convert [!...] to Go's syntax.
	flat := strings.NewReplacer("/", "\x00", "[!", "[^").Replace
	return func(name string) bool {
		for _, filter := range slices.Backward(filters) {
			if matched, _ := path.Match(flat(filter[2]), flat(name)); matched {
				return filter[1] == "exclude"
			}
		}
		return false
	}, err
}
