package host

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/linux"
)

// hierarchies are where systemd's control groups may be: unified, hybrid, or legacy as on RHEL 8 (cgroups(7)).
var hierarchies = []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd"}

// Processes returns the IDs of the processes in a control group and below it.
func (h Host) Processes(group string) (pids []string) {
	for _, root := range hierarchies {
		if group == "" || len(pids) > 0 {
			break
		}
		// Errors are ignored: a group that cannot be read has just been removed, or is in another hierarchy.
		_ = filepath.WalkDir(filepath.Join(h.Root, root, group), func(dir string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				list, _ := os.ReadFile(dir + "/cgroup.procs")
				pids = append(pids, strings.Fields(string(list))...)
			}
			return nil
		})
	}
	return pids
}

// RunningServices returns the names of the system's services that have processes, at less cost than asking systemd.
func (h Host) RunningServices() (names []string) {
	var visit func(root, slice string)
	visit = func(root, slice string) {
		entries, _ := os.ReadDir(filepath.Join(h.Root, root, slice))
		for _, entry := range entries {
			switch name := entry.Name(); {
			case name == "user.slice":
			case strings.HasSuffix(name, ".slice"):
				visit(root, filepath.Join(slice, name))
			case strings.HasSuffix(name, ".service") && len(h.Processes(filepath.Join(slice, name))) > 0:
				// systemd puts an underscore before a name that the kernel could use for a file.
				names = append(names, strings.TrimPrefix(name, "_"))
			}
		}
	}
	for _, root := range hierarchies {
		if len(names) == 0 {
			visit(root, "")
		}
	}
	return names
}

// ParentAndStart returns the ID of a process's parent, and its own start time in hundredths of a second since the boot. Both are empty if
// the process has ended.
func (h Host) ParentAndStart(pid string) (parent, ticks string) {
	// These are the positions after the name (proc_pid_stat(5)).
	const ppid, starttime = 1, 19
	stat, _ := h.ReadFile("/proc/" + pid + "/stat")
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) <= starttime {
		return "", ""
	}
	return fields[ppid], fields[starttime]
}

// BeganBefore reports whether a process is known to have begun before a moment.
func (h Host) BeganBefore(pid string, moment time.Time) bool {
	const tick = 10 * time.Millisecond
	var uptime unix.Timespec
	if unix.ClockGettime(linux.CLOCK_BOOTTIME, &uptime) != nil {
		return false
	}
	_, start := h.ParentAndStart(pid)
	ticks, err := strconv.ParseInt(start, 10, 64)
	age := time.Duration(uptime.Nano()) - time.Duration(ticks)*tick
	return err == nil && age > time.Since(moment)
}
