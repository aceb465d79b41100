package effect

import (
	"context"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/prove"
)

// credentials decide which files a process can reach (credentials(7)).
type credentials struct {
	uid  uint32
	gids []uint32
	// privileged means that the process has CAP_DAC_OVERRIDE or CAP_DAC_READ_SEARCH.
	privileged bool
}

// credentialsOf reads proc_pid_status(5). It reports false if the process has ended.
func (e *examiner) credentialsOf(pid string) (c credentials, ok bool) {
	status := e.read("/proc/" + pid + "/status")
	numbers := func(field string) (list []uint32) {
		for word := range strings.FieldsSeq(prove.Between(status, "\n"+field+":", "\n")) {
			n, _ := strconv.ParseUint(word, 10, 32)
			list = append(list, uint32(n))
		}
		return list
	}
	uids := numbers("Uid")
	if len(uids) == 0 {
		return c, false
	}
	capabilities, _ := strconv.ParseUint(prove.Between(status, "\nCapEff:", "\n"), 16, 64)
	return credentials{uids[len(uids)-1], append(numbers("Gid"), numbers("Groups")...), capabilities&0b110 != 0}, true
}

// checkAccess adds a fault if a path belongs to the account or group of some services, and a directory above it keeps them all out. A
// service that starts as root is not judged, because it may open the file before it changes its account.
func (e *examiner) checkAccess(ctx context.Context, name string) {
	name = e.Host.Resolve(name)
	st := e.stat(name)
	// Most paths belong to root or are below directories that are open to all, which needs no question to systemd.
	if st == nil || st.Uid == 0 && st.Gid == 0 || e.barrier("/", name, credentials{uid: 1<<32 - 1}) == "" {
		return
	}
	var barred *service
	var by string
	for _, s := range e.services(ctx) {
		c, ok := e.credentialsOf(s.pids[0])
		isTheirs := c.uid == st.Uid || st.Gid != 0 && slices.Contains(c.gids, st.Gid)
		if !ok || s.User == "" || c.uid == 0 || !isTheirs {
			continue
		}
		// The service may have mounts of its own, and systemd reads the unit's files for it.
		if by = e.barrier("/proc/"+s.pids[0]+"/root", name, c); by == "" || c.privileged || slices.Contains(s.Files, name) {
			return
		}
		barred = &s
	}
	if barred != nil {
		e.add("list the directory in files with another mode or group, or move the file",
			"%s cannot reach %s, because its account %s may not enter %s", barred.ID, name, barred.User, by)
	}
}

// barrier returns the topmost directory above a path that a process may not enter, or "". Both are relative to root. A directory with an
// access control list counts as open.
func (e *examiner) barrier(root, name string, c credentials) (topmost string) {
	for dir := path.Dir(name); dir != "/"; dir = path.Dir(dir) {
		st := e.stat(root + dir)
		if st == nil {
			continue
		}
		search := uint32(0o001)
		if st.Uid == c.uid {
			search = 0o100
		} else if slices.Contains(c.gids, st.Gid) {
			search = 0o010
		}
		if uint32(st.Mode)&search != 0 {
			continue
		}
		if _, err := unix.Getxattr(filepath.Join(e.Host.Root, root, dir), "system.posix_acl_access", nil); err != nil {
			topmost = dir
		}
	}
	return topmost
}
