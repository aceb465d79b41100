//go:build long

package simulation

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// diskFault decides the outcome of each fsync in a directory. Dir is a pointer because a server's directory changes when it crashes.
type diskFault struct {
	dir  *string
	sync func(file string) syscall.Errno
}

func (w *world) injectDiskFault(f diskFault) (repair func()) {
	w.diskFaults[&f] = true
	return func() { delete(w.diskFaults, &f) }
}

// sync is every fsync of the process.
func (w *world) sync(fd uintptr) syscall.Errno {
	if len(w.diskFaults) == 0 {
		return 0
	}
	path, err := os.Readlink(fmt.Sprint("/proc/self/fd/", fd))
	if err != nil {
		return syscall.EBADF
	}
	for f := range w.diskFaults {
		if name, inside := strings.CutPrefix(path+"/", *f.dir+"/"); inside {
			w.counts["fsyncs under fault"]++
			errno := f.sync(filepath.Base(path))
			if errno != 0 {
				w.log.Info("fsync fails", "file", name)
			}
			return errno
		}
	}
	return 0
}

func failingSync(random *rand.Rand) syscall.Errno {
	return []syscall.Errno{0, 0, syscall.EIO, syscall.ENOSPC}[random.IntN(4)]
}

// serverDisk affects the fsyncs of a server. Its repair restarts the server if they made it exit.
func serverDisk(sync func(m *member, file string, random *rand.Rand) syscall.Errno) func(*member, *rand.Rand) func() {
	return func(m *member, random *rand.Rand) func() {
		repair := m.injectDiskFault(diskFault{&m.config.DataDir, func(file string) syscall.Errno { return sync(m, file, random) }})
		return func() { repair(); m.start() }
	}
}

func (m *member) failSync(file string, random *rand.Rand) syscall.Errno {
	if file == "votes.db" {
		// Raft panics if it cannot store its term, which would end the other servers too.
		return m.crashInSync(file, random)
	}
	m.diskFailed = true
	return failingSync(random)
}

func (m *member) delaySync(_ string, random *rand.Rand) syscall.Errno {
	time.Sleep(upTo(random, 8*time.Second))
	return 0
}

func (m *member) crashInSync(_ string, random *rand.Rand) syscall.Errno {
	if random.IntN(8) == 0 {
		m.kill()
	}
	return 0
}
