package observe_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/observe"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// startProcess adds a process to the group /web, whose descriptor 3 refers to target. The socket with inode 7 listens.
func startProcess(t *testing.T, h host.Host, pid, parent, target string) {
	dir := "/proc/" + pid
	hosttest.Write(t, h, "/sys/fs/cgroup/web/"+pid+"/cgroup.procs", pid)
	hosttest.Write(t, h, dir+"/stat", pid+" (web) S "+parent+strings.Repeat(" 0", 20))
	hosttest.Write(t, h, dir+"/net/tcp", "0: 00000000:0050 00000000:0000 0A 0:0 0:0 0 0 0 7")
	hosttest.Write(t, h, dir+"/fdinfo/3", "pos:\t0\nflags:\t0102001\n")
	hosttest.Write(t, h, dir+"/task/"+pid+"/io", "rchar: 100\n")
	if err := errors.Join(os.Mkdir(h.Root+dir+"/fd", 0o755), os.Symlink(target, h.Root+dir+"/fd/3")); err != nil {
		t.Fatal(err)
	}
}

func TestWorkersAreReplacedOnceTheyStopAccepting(t *testing.T) {
	h, _, _ := hosttest.New(t)
	startProcess(t, h, "10", "1", "socket:[7]")
	startProcess(t, h, "11", "10", "socket:[7]")
	p := observe.Groups(&h, []string{"/web"})
	startProcess(t, h, "12", "10", "socket:[7]")
	if !p.HaveWorkers() || p.Replaced() {
		t.Errorf("while the old worker accepts: workers %t, replaced %t", p.HaveWorkers(), p.Replaced())
	}
	if err := os.Remove(h.Root + "/proc/11/fd/3"); err != nil || !p.Replaced() {
		t.Errorf("a worker that only finishes its requests is not replaced: %v", err)
	}
}

func TestNewChildOfADaemonReplacesNothing(t *testing.T) {
	h, _, _ := hosttest.New(t)
	startProcess(t, h, "10", "1", "socket:[7]")
	startProcess(t, h, "11", "10", "socket:[8]")
	p := observe.Groups(&h, []string{"/web"})
	startProcess(t, h, "12", "10", "socket:[9]")
	if p.HaveWorkers() || p.Replaced() {
		t.Errorf("workers %t, replaced %t", p.HaveWorkers(), p.Replaced())
	}
}

func TestOnlyNewReadsAndLogLinesCount(t *testing.T) {
	h, _, _ := hosttest.New(t)
	startProcess(t, h, "10", "1", "/web.log")
	hosttest.Write(t, h, "/web.log", "old\n")
	p := observe.Groups(&h, []string{"/web"})
	hosttest.Write(t, h, "/web.log", "old\nnew")
	hosttest.Write(t, h, "/proc/10/task/10/io", "rchar: 130\n")
	if !p.HaveRead(30) || p.HaveRead(31) || !slices.Equal(p.Logged(), []string{"new"}) {
		t.Errorf("read 30: %t, read 31: %t, logged %q", p.HaveRead(30), p.HaveRead(31), p.Logged())
	}
}

func TestOpens(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/etc/read", "a")
	hosttest.Write(t, h, "/etc/unread", "a")
	hosttest.Write(t, h, "/conf.d/other", "a")
	o := observe.Files(&h, []string{"/etc/read", "/etc/unread", "/conf.d/removed"})
	defer o.Close()
	os.ReadFile(filepath.Join(h.Root, "/etc/read"))
	os.ReadDir(filepath.Join(h.Root, "/conf.d"))
	for path, want := range map[string]bool{"/etc/read": true, "/etc/unread": false, "/conf.d/removed": true} {
		if got := o.Opened(path); got != want {
			t.Errorf("%s was opened: %t", path, got)
		}
	}
}
