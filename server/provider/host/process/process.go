package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Process identifies a process uniquely: pids are reused, but not with the same start time within one boot.
type Process struct {
	PID int
	// Start is the start time in clock ticks since boot (proc_pid_stat(5), field 22).
	Start uint64
	// Boot is the kernel's boot id.
	Boot string
}

// Find identifies a running process. A zombie counts as absent (fs.ErrNotExist): its parent may never reap it.
func Find(pid int) (Process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Process{}, err
	}
	state, start, err := parseStat(string(stat))
	if err != nil {
		return Process{}, err
	}
	if state == "Z" || state == "X" {
		return Process{}, fmt.Errorf("process %d has ended: %w", pid, fs.ErrNotExist)
	}
	boot, err := bootID()
	if err != nil {
		return Process{}, err
	}
	return Process{PID: pid, Start: start, Boot: boot}, nil
}

// parseStat takes state and start time out of /proc/PID/stat, whose second field may hold spaces and parentheses.
func parseStat(stat string) (state string, start uint64, err error) {
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < 20 {
		return "", 0, errors.New("cannot parse /proc/PID/stat")
	}
	start, err = strconv.ParseUint(fields[19], 10, 64)
	return fields[0], start, err
}

func bootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id)), err
}

// Alive reports whether the process is running in or below cgroupDir. An error, such as too many open files,
// means that the answer is unknown.
func (p Process) Alive(cgroupDir string) (bool, error) {
	if running, err := p.running(); !running {
		return false, err
	}
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p.PID))
	return inCgroup(string(groups), cgroupDir), ignoreExited(err)
}

// running reports whether the pid still belongs to this process.
func (p Process) running() (bool, error) {
	current, err := Find(p.PID)
	return err == nil && current == p, ignoreExited(err)
}

// FromEarlierBoot reports whether the host has rebooted since the process started.
func (p Process) FromEarlierBoot() bool {
	boot, err := bootID()
	return err == nil && p.Boot != boot
}

// ignoreExited drops errors that mean that the process is gone. Reading /proc fails with ESRCH while a process exits.
func ignoreExited(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return nil
	}
	return err
}

// inCgroup reports whether groups, the content of /proc/PID/cgroup, has a cgroup2 line (hierarchy 0) at or below cgroupDir. It compares
// suffixes, because the reader's cgroup namespace may hide the upper part of the path. For example, "0::/m-1/init.scope" is in
// /sys/fs/cgroup/provisionr-c/m-1.
func inCgroup(groups, cgroupDir string) bool {
	return slices.ContainsFunc(strings.Split(groups, "\n"), func(line string) bool {
		path, ok := strings.CutPrefix(line, "0::")
		for ; ok && len(path) > 1; path = filepath.Dir(path) {
			if strings.HasSuffix(cgroupDir, path) {
				return true
			}
		}
		return false
	})
}
