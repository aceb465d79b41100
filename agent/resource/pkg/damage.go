package pkg

import (
	"bytes"
	"crypto/md5"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	infoDir = "/var/lib/dpkg/info"
	// clockDoubt is how far the clock may have been set back since the journal was written.
	clockDoubt = 24 * time.Hour
	maxSums    = 16 << 20
	emptyMD5   = "d41d8cd98f00b204e9800998ecf8427e"
)

// damaged returns the packages with corrupt files among those in the journal or unpacked since. Missing files do not count: dpkg
// creates files before it updates its status, and may be configured to skip some (path-exclude, dpkg(1)).
func (a *apt) damaged(j *journal) ([]string, error) {
	lists, err := conffile.List(a.host, infoDir, "*.list")
	if err != nil {
		return nil, err
	}
	conffiles := make(map[string]string)
	if err := scanFile(a.host, statusPath, func(name string, s stanza) { conffiles[name] += s.field("Conffiles") + "\n" }); err != nil {
		return nil, err
	}
	var names []string
	for _, list := range lists {
		file := strings.TrimSuffix(list, ".list")
		name, _, _ := strings.Cut(file, ":")
		st, err := conffile.Stat(a.host, infoDir+"/"+list)
		if err != nil || !slices.Contains(j.Packages, name) && time.Unix(st.Ctim.Unix()).Before(j.Began.Add(-clockDoubt)) {
			continue
		}
		bad, err := a.differs(infoDir + "/" + file + ".md5sums")
		if err != nil {
			return nil, err
		}
		emptied, err := a.removeEmptied(conffiles[name])
		if err != nil {
			return nil, err
		}
		if bad || emptied {
			names = append(names, name)
		}
	}
	return names, nil
}

// differs compares files with a list of checksums (deb-md5sums(5)). Configuration files are in none.
func (a *apt) differs(list string) (bool, error) {
	sums, err := conffile.Read(a.host, list, maxSums)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if len(sums) == 0 || bytes.IndexByte(sums, 0) >= 0 {
		return true, nil
	}
	for line := range strings.Lines(string(sums)) {
		sum, name, ok := strings.Cut(strings.TrimRight(line, "\n"), "  ")
		if !ok || len(sum) != 2*md5.Size {
			return true, nil
		}
		st, err := conffile.Stat(a.host, "/"+name)
		if errors.Is(err, fs.ErrNotExist) || err == nil && st.Mode&syscall.S_IFMT != syscall.S_IFREG {
			continue
		}
		if actual, err := a.checksum("/"+name, md5.New()); err != nil || actual != sum {
			return true, err
		}
	}
	return false, nil
}

// removeEmptied removes configuration files that lost their content, and reports whether there were any. dpkg reinstalls missing ones
// (--force-confmiss) but keeps modified ones.
func (a *apt) removeEmptied(conffiles string) (bool, error) {
	found := false
	for line := range strings.Lines(conffiles) {
		path, sum, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || sum == emptyMD5 || !strings.HasPrefix(path, "/") {
			continue
		}
		content, err := conffile.Read(a.host, path, 1<<20)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		if len(bytes.Trim(content, "\x00")) > 0 {
			continue
		}
		found = true
		if err := conffile.Remove(a.host, path); err != nil {
			return false, err
		}
	}
	return found, nil
}
