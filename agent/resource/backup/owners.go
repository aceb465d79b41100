package backup

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// accountFiles are part of each snapshot of paths. restic restores owners by number, and packages number their accounts as they come.
func (j *Job) accountFiles() []string {
	return []string{filepath.Join(j.Host.Root, "/etc/passwd"), filepath.Join(j.Host.Root, "/etc/group")}
}

// numbers returns the IDs in a file like passwd(5) or group(5), by name.
func numbers(file string) map[string]uint32 {
	content, _ := os.ReadFile(file) // Without it, the numbers stay.
	all := map[string]uint32{}
	for line := range strings.Lines(string(content)) {
		if fields := strings.Split(line, ":"); len(fields) > 3 {
			if id, err := strconv.ParseUint(fields[2], 10, 32); err == nil && id != 0 {
				all[fields[0]] = uint32(id)
			}
		}
	}
	return all
}

// renumbering maps the IDs in a snapshot's copy of such a file to this machine's.
func (p place) renumbering(file string) map[uint32]uint32 {
	ids, now := map[uint32]uint32{}, numbers(file)
	for name, was := range numbers(p.fetched(file)) {
		if ids[was] != was {
			ids[was] = cmp.Or(now[name], was)
		}
	}
	return ids
}

// renumber gives fetched files to the accounts that have the names of their owners. It fails if nothing was fetched.
func (j *Job) renumber(p place) error {
	users, groups := p.renumbering(j.accountFiles()[0]), p.renumbering(j.accountFiles()[1])
	linked := map[uint64]bool{}
	return filepath.Walk(p.fetched(p.Path), func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		was := info.Sys().(*syscall.Stat_t)
		uid, gid := cmp.Or(users[was.Uid], was.Uid), cmp.Or(groups[was.Gid], was.Gid)
		if uid == was.Uid && gid == was.Gid || linked[was.Ino] {
			return nil
		}
		if was.Nlink > 1 && !info.IsDir() {
			linked[was.Ino] = true
		}
		if err := os.Lchown(name, int(uid), int(gid)); err != nil || info.Mode()&(fs.ModeSetuid|fs.ModeSetgid) == 0 {
			return err
		}
		return os.Chmod(name, info.Mode()) // chown(2) has cleared those bits.
	})
}
