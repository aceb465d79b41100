// Package observe tells what a program does from one moment on, as far as the kernel shows it: which files are opened, how much its
// processes read, what they append to their logs, and whether they are replaced. What cannot be observed is reported as not having
// happened.
package observe

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
)

// maxLogged is how many of the new bytes of each log are read.
const maxLogged = 256 << 10

// Processes are those that some control groups had when the observation began.
type Processes struct {
	host   *host.Host
	groups []string
	// read has the bytes that each process had read, by its ID.
	read map[string]int64
	// servers are the processes that accepted connections, with their listening sockets. A master, whose children do that, is not one.
	servers map[string][]string
	workers bool
	// logs has the size of each file that a process had open only for writing, by its path.
	logs map[string]int64
}

// Groups begins to observe the processes of control groups.
func Groups(h *host.Host, groups []string) *Processes {
	p := &Processes{host: h, groups: groups, read: map[string]int64{}, servers: map[string][]string{}, logs: map[string]int64{}}
	pids := p.present()
	if len(pids) == 0 {
		return p
	}
	listening := p.listeningSockets(pids[0])
	for _, pid := range pids {
		p.read[pid] = p.bytesRead(pid)
		for fd, target := range p.descriptors(pid) {
			if listening[target] {
				p.servers[pid] = append(p.servers[pid], target)
			} else if strings.HasPrefix(target, "/") {
				p.noteLog(pid, fd, target)
			}
		}
	}
	listeners := slices.Collect(maps.Keys(p.servers))
	for _, pid := range listeners {
		if parent, _ := h.ParentAndStart(pid); slices.Contains(listeners, parent) {
			p.workers = true
			delete(p.servers, parent)
		}
	}
	return p
}

// None reports whether there was no process.
func (p *Processes) None() bool { return len(p.read) == 0 }

// HaveWorkers reports whether a process shared the work of accepting connections with its children.
func (p *Processes) HaveWorkers() bool { return p.workers }

// Replaced reports whether there is a new process, and all that accepted connections have stopped doing so. They may still be finishing
// their requests.
func (p *Processes) Replaced() bool {
	for pid, sockets := range p.servers {
		for _, target := range p.descriptors(pid) {
			if slices.Contains(sockets, target) {
				return false
			}
		}
	}
	return len(p.servers) > 0 && slices.ContainsFunc(p.present(), func(pid string) bool {
		_, old := p.read[pid]
		return !old
	})
}

// HaveRead reports whether one of the processes has read at least n more bytes.
func (p *Processes) HaveRead(n int64) bool {
	for pid, before := range p.read {
		if p.bytesRead(pid)-before >= n {
			return true
		}
	}
	return false
}

// Logged returns the lines that were added to the files which the processes write.
func (p *Processes) Logged() []string { return p.loggedFrom(0) }

// LastLogged is like Logged, but also returns the last lines from before the observation.
func (p *Processes) LastLogged() []string { return p.loggedFrom(-maxLogged / 8) }

// loggedFrom reads each log to its end. It begins at an offset from the size that the log had at first.
func (p *Processes) loggedFrom(offset int64) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(p.logs)) {
		file, err := os.Open(name)
		if err != nil {
			continue
		}
		added, _ := io.ReadAll(io.NewSectionReader(file, max(0, p.logs[name]+offset), maxLogged))
		_ = file.Close() // Nothing was written.
		lines = slices.AppendSeq(lines, strings.SplitSeq(strings.ToValidUTF8(string(added), "?"), "\n"))
	}
	return lines
}

func (p *Processes) present() (pids []string) {
	for _, group := range p.groups {
		pids = append(pids, p.host.Processes(group)...)
	}
	return pids
}

// proc returns a file of a process in /proc, or "" if the process has ended.
func (p *Processes) proc(pid, name string) string {
	content, _ := os.ReadFile(filepath.Join(p.host.Root, "proc", pid, name))
	return string(content)
}

// number returns the value of a line such as "rchar: 4096", or 0.
func number(lines, name string, base int) int64 {
	_, rest, _ := strings.Cut(lines, name+":")
	value, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseInt(strings.TrimSpace(value), base, 64)
	return n
}

// bytesRead sums the counters of a process's threads (proc_pid_io(5)). The process's own counter would include its ended children.
func (p *Processes) bytesRead(pid string) (n int64) {
	threads, _ := os.ReadDir(filepath.Join(p.host.Root, "proc", pid, "task"))
	for _, thread := range threads {
		n += number(p.proc(pid, "task/"+thread.Name()+"/io"), "rchar", 10)
	}
	return n
}

// descriptors returns what each file descriptor of a process refers to (proc_pid_fd(5)).
func (p *Processes) descriptors(pid string) map[string]string {
	dir, targets := filepath.Join(p.host.Root, "proc", pid, "fd"), map[string]string{}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		targets[e.Name()], _ = os.Readlink(filepath.Join(dir, e.Name()))
	}
	return targets
}

func (p *Processes) noteLog(pid, fd, target string) {
	const accessMode = 0o3
	name := filepath.Join(p.host.Root, target)
	if number(p.proc(pid, "fdinfo/"+fd), "flags", 8)&accessMode != int64(os.O_WRONLY) {
		return
	}
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
		p.logs[name] = info.Size()
	}
}

// listeningSockets returns the TCP and UNIX sockets that listen in the network of a process, named as in [Processes.descriptors].
func (p *Processes) listeningSockets(pid string) map[string]bool {
	// The columns and values are those of proc_pid_net(5).
	tables := []struct {
		name, listens string
		inode         int
	}{{"tcp", "0A", 9}, {"tcp6", "0A", 9}, {"unix", "00010000", 6}}
	const state = 3
	listening := map[string]bool{}
	for _, table := range tables {
		for line := range strings.Lines(p.proc(pid, "net/"+table.name)) {
			if f := strings.Fields(line); len(f) > table.inode && f[state] == table.listens {
				listening["socket:["+f[table.inode]+"]"] = true
			}
		}
	}
	return listening
}
