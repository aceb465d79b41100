package task

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// Dir contains a file for each task: its TaskResult, which is empty if the task began on a full disk.
	Dir = "/var/lib/provisionr-agent/tasks"
	// spareDir is on tmpfs, and contains the results for which the disk had no room.
	spareDir = "/run/provisionr-agent/tasks"
	// logDir contains the log of each task.
	logDir = "/var/lib/provisionr-agent/output"
)

const (
	// Each directory is limited to maxKept files, and to maxKeptBytes of results or maxLogBytes of logs. The oldest files are deleted
	// first.
	maxKept      = 1000
	maxKeptBytes = 64 << 20
	maxLogBytes  = 256 << 20
	// maxLogAge is how long a log is kept.
	maxLogAge = 30 * 24 * time.Hour
)

// store reads and writes the results and logs of tasks (commands that run at most once). Both the agent and the supervisor processes
// use it.
type store struct{ host *host.Host }

func (s store) path(dir, id string) string { return filepath.Join(s.host.Root, dir, id) }

func (s store) read(id string) (*agentv1.TaskResult, error) {
	data, err := s.host.ReadFile(spareDir + "/" + id)
	if err != nil {
		data, err = s.host.ReadFile(Dir + "/" + id)
	}
	if err != nil {
		return nil, err
	}
	r := &agentv1.TaskResult{}
	err = proto.Unmarshal(data, r)
	r.State = cmp.Or(r.State, Running)
	return r, err
}

// unfinished reports whether a task has begun and has no result.
func (s store) unfinished(id string) bool {
	r, err := s.read(id)
	return err == nil && r.GetState() == Running
}

func (s store) write(dir, id string, r *agentv1.TaskResult) error {
	data, err := proto.Marshal(r)
	if err != nil {
		return err
	}
	if err := s.host.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return s.host.WriteFile(dir+"/"+id, data, host.Attributes{Mode: 0o600})
}

// start records that a task has begun. On a full disk it falls back to an empty file, so that a command that frees space can still run.
func (s store) start(id string) error {
	if s.write(Dir, id, &agentv1.TaskResult{State: Running}) == nil {
		return nil
	}
	return s.write(Dir, id, &agentv1.TaskResult{})
}

// finish stores a task's result.
func (s store) finish(id string, r *agentv1.TaskResult) error {
	if s.write(Dir, id, r) == nil {
		return nil
	}
	return s.write(spareDir, id, r)
}

// createLog creates a task's log file, or returns nil if it cannot. The command still runs, and its result contains the end of its
// output.
func (s store) createLog(id string) *os.File {
	_ = s.host.MkdirAll(logDir, 0o700)
	f, _ := os.OpenFile(s.path(logDir, id), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	return f
}

// prune deletes what is beyond the limits, except the files of running tasks. Errors are ignored: the next call tries again.
func (s store) prune(running map[string]*running) {
	for dir, limit := range map[string]int64{Dir: maxKeptBytes, spareDir: maxKeptBytes, logDir: maxLogBytes} {
		entries, _ := os.ReadDir(s.path(dir, ""))
		var files []fs.FileInfo
		for _, e := range entries {
			if info, err := e.Info(); err == nil && running[e.Name()] == nil {
				files = append(files, info)
			}
		}
		slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
		var size int64
		for i, f := range files {
			expired := dir == logDir && time.Since(f.ModTime()) > maxLogAge
			if size += f.Size(); i >= maxKept || size > limit || expired {
				_ = os.Remove(s.path(dir, f.Name()))
			}
		}
	}
}
