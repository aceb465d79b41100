package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const maxSurvivorsBytes = 4 << 20

// survivors records a restart after which only the unit's old processes were running. The unit still needs a restart for as long as the
// record exists.
type survivors struct {
	// Began maps each PID to its start time, because PIDs can be reused.
	Began map[string]string `json:"began"`
	// Run is the systemd invocation ID after the restart, and Files are the hashes of the files that it was meant to load.
	Run   string            `json:"run"`
	Files map[string]string `json:"files"`
}

// survivedError is the failure of such a restart. It causes no rollback, because no process has read the new files.
type survivedError struct{ *converge.Failure }

func (e survivedError) Unwrap() error { return e.Failure }

func (s *service) survivorsPath() string { return conffile.StateDir + "/survivors/" + s.want.Name }

// daemonProcesses returns the unit and the start times of its processes by ID. Oneshots and units other than services have no daemon.
func (s *service) daemonProcesses(ctx context.Context) (host.Detail, map[string]string, error) {
	d, err := s.host.Units.Inspect(ctx, s.want.Name)
	if err != nil || d.Oneshot || !strings.HasSuffix(s.want.Name, ".service") {
		return d, nil, err
	}
	began := make(map[string]string)
	for _, pid := range s.host.Processes(d.Group) {
		if _, ticks := s.host.ParentAndStart(pid); ticks != "" {
			began[pid] = ticks
		}
	}
	return d, began, nil
}

// replacedSince reports whether an operator or a reboot has since replaced the surviving processes. The agent then skips its own
// restart, which would only fail again.
func (s *service) replacedSince(ctx context.Context, u host.Unit, files map[string]string) (bool, error) {
	var old survivors
	if err := conffile.LoadJSON(s.host, s.survivorsPath(), maxSurvivorsBytes, &old); err != nil || len(old.Began) == 0 {
		return false, err
	}
	d, now, err := s.daemonProcesses(ctx)
	for pid, began := range now {
		if old.Began[pid] == began {
			return false, nil
		}
	}
	program, codeErr := s.code.Replaced(ctx, u)
	runsAgain := d.Runs() && len(now) > 0 && d.Invocation != old.Run
	upToDate := maps.Equal(files, old.Files) && program == ""
	return runsAgain && upToDate, errors.Join(err, codeErr)
}

// requireNewProcess fails if the unit has processes, and had all of them before its restart. systemd reports success when a stop script
// misses its daemon and the start script ignores that.
func (s *service) requireNewProcess(ctx context.Context, before, files map[string]string) error {
	d, now, err := s.daemonProcesses(ctx)
	if err != nil {
		return err
	}
	retried, replaced := conffile.Exists(s.host, s.survivorsPath()), false
	for pid, began := range now {
		// A worker that the surviving daemon happens to fork during a retry does not replace it.
		parent, _ := s.host.ParentAndStart(pid)
		worker := retried && (parent == "" || now[parent] != "")
		if before[pid] != began && !worker {
			replaced = true
		}
	}
	// There is a new process, or nothing is running that could have survived.
	if replaced || len(now) == 0 || !d.Runs() {
		return conffile.Remove(s.host, s.survivorsPath())
	}
	if err := conffile.SaveJSON(s.host, s.survivorsPath(), survivors{Began: now, Run: d.Invocation, Files: files}); err != nil {
		return err
	}
	return survivedError{&converge.Failure{
		Kind:     agentv1.FailureKind_FAILURE_KIND_UNIT,
		Cause:    s.want.Name + " has not taken the change: its restart left the old processes running and started no new one",
		Evidence: []string{"processes still running: " + strings.Join(slices.Sorted(maps.Keys(now)), ", ")},
		Next:     "end the old processes, and the agent starts the service; for later restarts, set KillMode=control-group in its override",
		Command:  fmt.Sprintf("provisionr exec %s -- systemctl kill %s", s.machine.GetName(), s.want.Name),
	}}
}
