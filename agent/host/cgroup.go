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
		// A group that cannot be read has just ended, or is in another hierarchy.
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

// beganBefore reports whether a process is known to have begun before a moment.
func (h Host) beganBefore(pid string, moment time.Time) bool {
	// starttime is the 20th field after the name, in hundredths of a second since the boot (proc_pid_stat(5)).
	const field, tick = 19, 10 * time.Millisecond
	stat, _ := h.ReadFile("/proc/" + pid + "/stat")
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	var uptime unix.Timespec
	if len(fields) <= field || unix.ClockGettime(linux.CLOCK_BOOTTIME, &uptime) != nil {
		return false
	}
	ticks, err := strconv.ParseInt(fields[field], 10, 64)
	age := time.Duration(uptime.Nano()) - time.Duration(ticks)*tick
	return err == nil && age > time.Since(moment)
}
