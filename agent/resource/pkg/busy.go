package pkg

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/resource/internal/packager"
)

// A check waits at most busyTimeout for another program's dpkg transaction, and polls every busyPollInterval.
const (
	busyTimeout      = 10 * time.Second
	busyPollInterval = 100 * time.Millisecond
)

// compareWhenIdle returns the change that would bring the installed packages to the desired state. If dpkg's database appears to need a
// repair, it first waits for any other program that has locked it, because a running transaction looks the same as an interrupted one.
func (p *packages) compareWhenIdle(ctx context.Context) (*change, error) {
	c, err := p.compare(ctx)
	if err != nil || !c.repair {
		return c, err
	}
	giveUp := time.After(busyTimeout)
	for lockedByAnother(filepath.Join(p.host.Root, packager.FrontendLock)) {
		select {
		case <-time.After(busyPollInterval):
		case <-giveUp:
			return &change{lines: []string{"another program is changing packages, and the agent waits for it"}}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return p.compare(ctx)
}

// lockedByAnother reports whether another process is known to have locked a file. It must not open the file to ask, because closing it would
// release a lock that the agent holds (fcntl(2)).
func lockedByAnother(path string) bool {
	file, err := os.Stat(path)
	locks, unreadable := os.ReadFile("/proc/locks")
	if err != nil || unreadable != nil {
		return false
	}
	self, inode := strconv.Itoa(os.Getpid()), fmt.Sprintf(":%d", file.Sys().(*syscall.Stat_t).Ino)
	for line := range strings.Lines(string(locks)) {
		// A line begins with "1: POSIX ADVISORY WRITE PID DEVICE:INODE". On btrfs, stat gives another device, so open files are compared.
		f := strings.Fields(line)
		if len(f) < 6 || f[4] == self || !strings.HasSuffix(f[5], inode) {
			continue
		}
		descriptors, _ := filepath.Glob("/proc/" + f[4] + "/fd/*") // The pattern is valid.
		for _, descriptor := range descriptors {
			if open, err := os.Stat(descriptor); err == nil && os.SameFile(file, open) {
				return true
			}
		}
	}
	return false
}
