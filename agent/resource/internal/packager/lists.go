package packager

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/linux"
)

// Stale reports whether apt's package lists are missing or older than the sources. apt copies a list's mtime from the archive, so the
// time of the download is taken from the ctime of the lists and of stampPath instead.
func Stale(h *host.Host) (bool, error) {
	fetched, err := newest(h, ListsDir, "*Release", changeTime)
	if err != nil || fetched.IsZero() {
		return true, err
	}
	stamp, err := newest(h, conffile.StateDir, path.Base(stampPath), changeTime)
	if err != nil {
		return true, err
	}
	if stamp.After(fetched) {
		fetched = stamp
	}
	for _, s := range []struct{ dir, pattern string }{
		{"/etc/apt", "sources.list"}, {"/etc/apt/sources.list.d", "*"}, {"/etc/apt/keyrings", "*"},
	} {
		changed, err := newest(h, s.dir, s.pattern, fs.FileInfo.ModTime)
		if err != nil || changed.After(fetched) {
			return true, err
		}
	}
	return false, nil
}

// changeTime returns a file's ctime, which unlike its mtime cannot be set.
func changeTime(info fs.FileInfo) time.Time {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return linux.Ctime(st)
	}
	return info.ModTime()
}

// Newest returns the latest ctime of the matching files, or zero. Only the last element of a pattern may have wildcards.
func Newest(h *host.Host, patterns ...string) (time.Time, error) {
	var last time.Time
	for _, p := range patterns {
		changed, err := newest(h, path.Dir(p), path.Base(p), changeTime)
		if err != nil {
			return last, err
		}
		if changed.After(last) {
			last = changed
		}
	}
	return last, nil
}

// newest returns the latest time of the files in a directory that match; zero if there are none.
func newest(h *host.Host, dir, pattern string, at func(fs.FileInfo) time.Time) (time.Time, error) {
	var last time.Time
	names, err := conffile.List(h, dir, pattern)
	if err != nil || len(names) == 0 {
		return last, err
	}
	root, _, err := conffile.Parent(h, dir+"/"+names[0], false)
	if err != nil {
		return last, err
	}
	defer root.Close()
	for _, name := range names {
		info, err := root.Stat(name)
		if errors.Is(err, os.ErrNotExist) {
			continue // a dangling link, or removed meanwhile
		}
		if err != nil {
			return last, err
		}
		if t := at(info); t.After(last) {
			last = t
		}
	}
	return last, nil
}
