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

// accountFiles returns the paths of passwd and group, which every snapshot of paths includes. restic restores owners by numeric ID, but
// the same account may have another ID on another machine, because packages allocate IDs in the order of installation.
func (j *Job) accountFiles() []string {
	return []string{filepath.Join(j.Host.Root, "/etc/passwd"), filepath.Join(j.Host.Root, "/etc/group")}
}

// idsByName returns the IDs in a file like passwd(5) or group(5), by name.
func idsByName(file string) map[string]uint32 {
	content, _ := os.ReadFile(file) // Without the file, no ID is changed.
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

// renumbering maps the IDs in the snapshot's copy of passwd or group to the IDs that the same names have on this machine. For example,
// it maps 105 to 108 if postgres had UID 105 at the backup and has 108 here.
func (p place) renumbering(file string) map[uint32]uint32 {
	ids, now := map[uint32]uint32{}, idsByName(file)
	for name, was := range idsByName(p.fetched(file)) {
		if ids[was] != was { // If several names shared the ID, a name that still has it wins.
			ids[was] = cmp.Or(now[name], was)
		}
	}
	return ids
}

// renumber changes the owners of the fetched files to this machine's IDs for the same account names. It fails if nothing was fetched.
func (j *Job) renumber(p place) error {
	users, groups := p.renumbering(j.accountFiles()[0]), p.renumbering(j.accountFiles()[1])
	doneHardLinks := map[uint64]bool{}
	return filepath.Walk(p.fetched(p.Path), func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		was := info.Sys().(*syscall.Stat_t)
		uid, gid := cmp.Or(users[was.Uid], was.Uid), cmp.Or(groups[was.Gid], was.Gid)
		unchanged := uid == was.Uid && gid == was.Gid
		if unchanged || doneHardLinks[was.Ino] {
			return nil
		}
		if was.Nlink > 1 && !info.IsDir() {
			doneHardLinks[was.Ino] = true
		}
		if err := os.Lchown(name, int(uid), int(gid)); err != nil || info.Mode()&(fs.ModeSetuid|fs.ModeSetgid) == 0 {
			return err
		}
		return os.Chmod(name, info.Mode()) // chown(2) has cleared those bits.
	})
}
