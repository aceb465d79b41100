package pkg

import (
	"bytes"
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	dpkgDir         = "/var/lib/dpkg"
	triggersDir     = dpkgDir + "/triggers"
	alternativesDir = dpkgDir + "/alternatives"
	// pendingPath lists pending triggers. It may be empty.
	pendingPath = triggersDir + "/Unincorp"
	// maxCopied bounds the status file of which the journal keeps a copy.
	maxCopied = 8 << 20
)

// mayLeaveUnsynced reports whether dpkg may skip all syncs. That holds for the first transaction on file systems that write a file's data
// before renaming it over another, where a power cut can damage only new files.
func (a *apt) mayLeaveUnsynced() bool {
	if conffile.Exists(a.host, settledPath) {
		return false
	}
	for _, name := range []string{dpkgDir, "/etc", "/usr"} {
		dir, err := conffile.OpenDir(a.host, name)
		if err != nil {
			return false
		}
		var fs unix.Statfs_t
		err = unix.Fstatfs(int(dir.Fd()), &fs)
		dir.Close()
		if err != nil || !slices.Contains([]int64{unix.EXT4_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, unix.TMPFS_MAGIC}, int64(fs.Type)) {
			return false
		}
	}
	return true
}

// saveDatabase copies dpkg's database, except the per-package files. It returns nil if the database is too large or unreadable, in which
// case dpkg must sync.
func (a *apt) saveDatabase() []converge.SavedFile {
	content, err := conffile.Read(a.host, statusPath, maxCopied)
	if err != nil || len(content) > maxCopied {
		return nil
	}
	names := []string{dpkgDir + "/diversions", dpkgDir + "/statoverride", pendingPath}
	for _, dir := range []string{triggersDir, alternativesDir} {
		found, err := conffile.List(a.host, dir, "*")
		if err != nil {
			return nil
		}
		for _, name := range found {
			if name != "Lock" && dir+"/"+name != pendingPath {
				names = append(names, dir+"/"+name)
			}
		}
	}
	saved := []converge.SavedFile{{Path: statusPath, Content: content, Mode: 0o644}}
	for _, name := range names {
		f, err := conffile.Save(a.host, name)
		if err != nil {
			return nil
		}
		saved = append(saved, f)
	}
	return saved
}

// intact reports whether content looks like a complete text file. A power cut leaves files empty, truncated or zero-filled.
func intact(content []byte) bool {
	return bytes.HasSuffix(content, []byte("\n")) && bytes.IndexByte(content, 0) < 0
}

// infoFiles returns the paths of dpkg's control files for a package, for all architectures.
func (a *apt) infoFiles(name string) ([]string, error) {
	found, err := conffile.List(a.host, infoDir, name+"[.:]*")
	files := found[:0]
	for _, file := range found {
		// The name of another package may begin with this one and a dot.
		base, _, _ := strings.Cut(strings.TrimSuffix(file, path.Ext(file)), ":")
		if base == name {
			files = append(files, infoDir+"/"+file)
		}
	}
	return files, err
}

// rollBack restores dpkg's database to its state before the transaction, whose packages must then be reinstalled.
func (a *apt) rollBack(j *journal) error {
	var gone []string
	for _, name := range j.Packages {
		files, err := a.infoFiles(name)
		if err != nil {
			return err
		}
		gone = append(gone, files...)
	}
	for _, dir := range []string{updatesPath, triggersDir, alternativesDir} {
		files, err := conffile.List(a.host, dir, "*")
		if err != nil {
			return err
		}
		for _, file := range files {
			file = dir + "/" + file
			if slices.ContainsFunc(j.Before, func(f converge.SavedFile) bool { return f.Path == file }) || path.Base(file) == "Lock" {
				continue
			}
			content, err := conffile.Read(a.host, file, maxCopied)
			if err != nil {
				return err
			}
			if dir != alternativesDir || !intact(content) {
				gone = append(gone, file)
			}
		}
	}
	for _, file := range gone {
		if err := conffile.Remove(a.host, file); err != nil {
			return err
		}
	}
	for _, saved := range j.Before {
		// Intact diversions, overrides and alternatives stay, because they match what maintainer scripts did on disk.
		if saved.Path != statusPath && path.Dir(saved.Path) != triggersDir {
			now, err := conffile.Save(a.host, saved.Path)
			if err != nil {
				return err
			}
			if intact(now.Content) {
				continue
			}
		}
		if err := conffile.Restore(a.host, saved); err != nil {
			return err
		}
	}
	return nil
}

// recoverDatabase makes dpkg's database usable after a power cut during an unsynced transaction. It rolls back without
// looking for damage, since the transaction's packages are reinstalled anyway. A database that someone has used
// in the meantime is kept unless dpkg rejects it.
func (a *apt) recoverDatabase(ctx context.Context, j *journal) error {
	if a.usedSince(j) {
		if err := a.configure(ctx); !errs.Is(err, errs.Internal) {
			return err
		}
	}
	if err := a.rollBack(j); err != nil {
		return err
	}
	return a.configure(ctx)
}

// usedSince reports whether the status file is intact and shows that a package outside the transaction has since been
// installed, upgraded, removed or held.
func (a *apt) usedSince(j *journal) bool {
	status, err := conffile.Read(a.host, statusPath, maxStatus)
	if err != nil || !intact(status) {
		return false
	}
	key := func(s stanza) [3]string {
		selection, _ := s.status()
		return [3]string{s.name(), s.version(), selection}
	}
	saved, used := make(map[[3]string]bool), false
	err = errors.Join(
		scanStanzas(bytes.NewReader(j.Before[0].Content), func(_ string, s stanza) { saved[key(s)] = true }),
		scanStanzas(bytes.NewReader(status), func(name string, s stanza) {
			used = used || s.version() != "" && !saved[key(s)] && !slices.Contains(j.Packages, name)
		}))
	return used && err == nil
}
