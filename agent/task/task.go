package task

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The states of a task.
const (
	Running = "running"
	Ended   = "ended"
	Unknown = "unknown"
)

const (
	// maxRunning bounds concurrent commands.
	maxRunning = 16
	// pruneInterval is how often logs are checked for their age.
	pruneInterval = time.Hour
)

// Runner runs commands.
type Runner interface {
	Stream(ctx context.Context, c host.Command, stdout, stderr io.Writer) (int, error)
}

// Tasks runs a machine's tasks: commands that must run at most once per ID, however often the servers request them. If the Runner
// supports it, each runs under a supervisor process that survives a restart of the agent. Tasks is safe for concurrent use.
type Tasks struct {
	store
	runner Runner
	logger *slog.Logger

	mu       sync.Mutex
	running  map[string]*running
	lifetime context.Context
	end      context.CancelFunc
	work     sync.WaitGroup
}

type running struct {
	cancel context.CancelFunc
	// done is closed when the result is on disk.
	done chan struct{}
}

// New returns the tasks of a machine. Close ends them.
func New(h *host.Host, r Runner, logger *slog.Logger) *Tasks {
	life, end := context.WithCancel(context.Background())
	return &Tasks{store: store{h}, runner: r, logger: logger, running: map[string]*running{}, lifetime: life, end: end}
}

// Close kills the commands that have no supervisor, and waits for them.
func (t *Tasks) Close() {
	t.end()
	t.work.Wait()
}

// Run resumes watching the supervisors that an earlier agent process started, and deletes old logs until ctx ends.
func (t *Tasks) Run(ctx context.Context) error {
	if _, ok := t.runner.(detacher); ok {
		// Create the directories early, because that is impossible once the disk is full.
		_, _ = t.host.MkdirAll(Dir, 0o700), t.host.MkdirAll(logDir, 0o700)
		channels, _ := os.ReadDir(t.path(channelDir, ""))
		t.mu.Lock()
		for _, c := range channels {
			if t.running[c.Name()] == nil {
				t.track(c.Name(), t.watch)
			}
		}
		t.mu.Unlock()
	}
	for times.Sleep(ctx, pruneInterval) {
		t.mu.Lock()
		t.prune(t.running)
		t.mu.Unlock()
	}
	return nil
}

var validID = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,200}$`) })

// Do starts a task if its id is new, and returns its result. If the command is still running after task.Wait, the state is Running.
func (t *Tasks) Do(ctx context.Context, task *agentv1.Task) (*agentv1.TaskResult, error) {
	if !validID().MatchString(task.GetId()) {
		return nil, errs.New(errs.Invalid, "a task needs an id")
	}
	one, stored, err := t.begin(task)
	if err != nil || stored != nil {
		return stored, err
	}
	if task.GetCancel() {
		one.cancel()
	}
	select {
	case <-one.done:
		return t.read(task.GetId())
	case <-time.After(task.GetWait().AsDuration()):
		return &agentv1.TaskResult{State: Running}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// begin returns either the running command, which it starts if the task is new, or the stored result.
func (t *Tasks) begin(task *agentv1.Task) (*running, *agentv1.TaskResult, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	id := task.GetId()
	if one := t.running[id]; one != nil {
		return one, nil, nil
	}
	stored, err := t.read(id)
	d, supervised := t.runner.(detacher)
	switch {
	case t.lifetime.Err() != nil:
		return nil, nil, errs.New(errs.Unavailable, "the agent is shutting down")
	case err == nil && stored.GetState() == Running && supervised:
		return t.track(id, t.watch), nil, nil
	case err == nil && stored.GetState() == Running:
		// An earlier agent process started it.
		stored.State, stored.Error = Unknown, "the agent or the machine restarted while the command was running"
		return nil, stored, t.finish(id, stored)
	case err == nil:
		return nil, stored, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, nil, errs.New(errs.Internal, "cannot read the result of a task: %w", err)
	case task.GetCancel():
		// The result is stored because the request that starts the task may still arrive.
		stored = &agentv1.TaskResult{State: Ended, Error: "cancelled or timed out before it started", Logged: true}
		return nil, stored, t.finish(id, stored)
	case len(task.GetCommand()) == 0:
		return nil, nil, errs.New(errs.Invalid, "a task needs a command")
	case len(t.running) >= maxRunning:
		return nil, nil, errs.New(errs.Exhausted, "cannot start another command: %d are running", maxRunning)
	}
	t.prune(t.running)
	if err := t.start(id); err != nil {
		return nil, nil, errs.New(errs.Internal, "cannot record the start of a command: %w", err)
	}
	t.logger.Info("running a task", "id", id, "program", task.GetCommand()[0])
	if !supervised {
		return t.track(id, func(ctx context.Context, id string) error {
			if result := t.run(ctx, t.runner, task); t.lifetime.Err() == nil {
				return t.finish(id, result)
			}
			return nil
		}), nil, nil
	}
	if err := t.detach(d, task); err != nil {
		stored = &agentv1.TaskResult{State: Ended, Error: err.Error(), Logged: true}
		return nil, stored, t.finish(id, stored)
	}
	return t.track(id, t.watch), nil, nil
}

// track runs complete in the background, and lists the task as running until it returns. Cancelling the task cancels the context of
// complete. The caller holds mu.
func (t *Tasks) track(id string, complete func(ctx context.Context, id string) error) *running {
	ctx, cancel := context.WithCancel(t.lifetime)
	one := &running{cancel: cancel, done: make(chan struct{})}
	t.running[id] = one
	t.work.Go(func() {
		defer cancel()
		if err := complete(ctx, id); err != nil {
			t.logger.Error("cannot store the result of a task", "id", id, "error", err)
		}
		t.mu.Lock()
		delete(t.running, id)
		t.mu.Unlock()
		close(one.done)
	})
	return one
}
