package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// findQuietFiles determines which files on a file system cannot change without getting a new ctime, so that their checksums can be
// cached. It excludes files that changed within quietFor, are mapped for writing, or are open for writing with O_DIRECT. It returns an
// error if it cannot be sure. docs/adr/0035-verify-while-serving.md gives the reason for each step.
func findQuietFiles(root *os.File, quietFor time.Duration, processPattern string) (quietFiles, error) {
	var fs unix.Statfs_t
	var top unix.Stat_t
	var now unix.Timespec // No later timestamp is below the coarse clock.
	fd := int(root.Fd())
	if err := cmp.Or(unix.Fstatfs(fd, &fs), unix.Fstat(fd, &top), unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now)); err != nil {
		return quietFiles{}, fmt.Errorf("the file system cannot be examined: %w", err)
	}
	if fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC {
		return quietFiles{}, errors.New("the file system is neither ext4 nor XFS")
	}
	quiet := quietFiles{changedBefore: time.Unix(now.Unix()).Add(-quietFor), exceptInodes: map[uint64]bool{}}
	processes, _ := filepath.Glob(processPattern) // The pattern is valid.
	if len(processes) == 0 {
		return quietFiles{}, errors.New("/proc lists no processes")
	}
	for _, process := range processes {
		if err := addProcess(quiet.exceptInodes, top.Dev, process); err != nil {
			return quietFiles{}, fmt.Errorf("a process may write there unnoticed: %w", err)
		}
	}
	// Writing a page out protects it in every mapping, so that the next write faults and sets the ctime. Unlike fsync(2), this call does
	// not consume the report of a failed write that a database has yet to see.
	if err := unix.Syncfs(fd); err != nil {
		return quietFiles{}, fmt.Errorf("the file system cannot be written out: %w", err)
	}
	return quiet, nil
}

// addProcess adds the files on a device that a process can write without setting their ctime. It tries twice, because /proc can answer
// with EACCES or ESRCH for a process that is just ending.
func addProcess(inodes map[uint64]bool, device uint64, process string) (err error) {
	for range 2 {
		if err = cmp.Or(addMapped(inodes, device, process), addDirect(inodes, device, process)); err == nil {
			return nil
		}
		if _, err := os.Readlink(process + "/exe"); errors.Is(err, os.ErrNotExist) { // It has ended, or is a thread of the kernel.
			return nil
		}
	}
	return err
}

// addMapped adds the files on a device that a process can write through a mapping.
func addMapped(inodes map[uint64]bool, device uint64, process string) error {
	number := fmt.Sprintf("%02x:%02x", unix.Major(device), unix.Minor(device))
	mappings, err := os.ReadFile(process + "/maps")
	for line := range strings.Lines(string(mappings)) {
		// The fields are the addresses, permissions, offset, device and inode (proc_pid_maps(5)).
		fields := strings.Fields(line)
		if len(fields) >= 5 && fields[3] == number && strings.Contains(fields[1], "w") && strings.HasSuffix(fields[1], "s") {
			inode, err := strconv.ParseUint(fields[4], 10, 64)
			if err != nil {
				return err
			}
			inodes[inode] = true
		}
	}
	return err
}

// addDirect adds the files that a process has open for writing with O_DIRECT. A reader has no way to wait for such writes.
func addDirect(inodes map[uint64]bool, device uint64, process string) error {
	descriptors, err := os.ReadDir(process + "/fdinfo")
	for _, fd := range descriptors {
		flags, err := openFlags(process + "/fdinfo/" + fd.Name())
		if err == nil && flags&unix.O_DIRECT != 0 && flags&unix.O_ACCMODE != unix.O_RDONLY {
			var stat unix.Stat_t
			if err = unix.Stat(process+"/fd/"+fd.Name(), &stat); err == nil && stat.Dev == device {
				inodes[stat.Ino] = true
			}
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return err
}

func openFlags(fdinfo string) (uint64, error) {
	info, err := os.ReadFile(fdinfo)
	if err != nil {
		return 0, err
	}
	_, flags, _ := strings.Cut(string(info), "flags:")
	return strconv.ParseUint(firstLine(flags), 8, 64)
}

// watchClock returns a function that reports whether the clock may have been set since its last call, even if it was set back again.
func watchClock() func() bool {
	fd, err := unix.TimerfdCreate(unix.CLOCK_REALTIME, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return func() bool { return true }
	}
	timer := os.NewFile(uintptr(fd), "timer") // It is closed when the function is collected.
	never := unix.ItimerSpec{Value: unix.NsecToTimespec(math.MaxInt64)}
	armed := unix.TimerfdSettime(fd, unix.TFD_TIMER_ABSTIME|unix.TFD_TIMER_CANCEL_ON_SET, &never, nil) == nil
	return func() bool {
		_, err := unix.Read(int(timer.Fd()), make([]byte, 8))
		return !armed || err != unix.EAGAIN
	}
}
