package task

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Dir holds a file for each task.
const Dir = "/var/lib/provisionr-agent/tasks"

// The states of a task.
const (
	Running = "running"
	Ended   = "ended"
	Unknown = "unknown"
)

const (
	// maxRunning bounds concurrent commands.
	maxRunning = 16
	// maxKept and maxKeptBytes bound the stored results. The oldest are deleted first.
	maxKept      = 1000
	maxKeptBytes = 64 << 20
	// maxOutput bounds the tail of a command's output that is kept, maxCollected all files of one task, in bytes.
	maxOutput    = 16 << 10
	maxCollected = 1 << 20
	// defaultTimeout applies to tasks without a timeout.
	defaultTimeout = 5 * time.Minute
)

// Runner runs commands.
type Runner interface {
	Stream(ctx context.Context, c host.Command, stdout, stderr io.Writer) (int, error)
}

// Tasks runs the tasks of one machine. It is safe for concurrent use.
type Tasks struct {
	host   *host.Host
	runner Runner
	logger *slog.Logger

	mu      sync.Mutex
	running map[string]*running
	life    context.Context
	end     context.CancelFunc
	work    sync.WaitGroup
}

type running struct {
	cancel context.CancelFunc
	// done is closed when the result is on disk.
	done chan struct{}
}

// New returns the tasks of a machine. Close ends them.
func New(h *host.Host, r Runner, logger *slog.Logger) *Tasks {
	life, end := context.WithCancel(context.Background())
	return &Tasks{host: h, runner: r, logger: logger, running: map[string]*running{}, life: life, end: end}
}

// Close kills running commands and waits for them.
func (t *Tasks) Close() {
	t.end()
	t.work.Wait()
}

var validID = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,200}$`) })

// Do starts a task if its id is new, and returns its result. If the command is still running after task.Wait, the state is Running.
func (t *Tasks) Do(ctx context.Context, task *agentv1.Task) (*agentv1.TaskResult, error) {
	if !validID().MatchString(task.GetId()) {
		return nil, errs.New(errs.Invalid, "a task needs an id")
	}
	one, known, err := t.begin(task)
	if err != nil || known != nil {
		return known, err
	}
	wait := time.NewTimer(task.GetWait().AsDuration())
	defer wait.Stop()
	if task.GetCancel() {
		one.cancel()
	}
	select {
	case <-one.done:
		return t.read(task.GetId())
	case <-wait.C:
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
	known, err := t.read(id)
	switch {
	case err == nil && known.GetState() == Running:
		// An earlier agent process started it.
		known.State, known.Error = Unknown, "the agent or the machine restarted while the command was running"
		return nil, known, nil
	case err == nil:
		return nil, known, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, nil, errs.New(errs.Internal, "cannot read the result of a task: %w", err)
	case task.GetCancel():
		// The result is stored because the request that starts the task may still arrive.
		known = &agentv1.TaskResult{State: Ended, Error: "cancelled or timed out before it started"}
		return nil, known, t.write(id, known)
	case len(task.GetCommand()) == 0:
		return nil, nil, errs.New(errs.Invalid, "a task needs a command")
	case len(t.running) >= maxRunning:
		return nil, nil, errs.New(errs.Exhausted, "cannot start another command: %d are running", maxRunning)
	case t.life.Err() != nil:
		return nil, nil, errs.New(errs.Unavailable, "the agent is shutting down")
	}
	begun := &agentv1.TaskResult{State: Running, Started: timestamppb.Now()}
	if err := t.write(id, begun); err != nil {
		return nil, nil, errs.New(errs.Internal, "cannot record the start of a command: %w", err)
	}
	life, cancel := context.WithCancel(t.life)
	one := &running{cancel: cancel, done: make(chan struct{})}
	t.running[id] = one
	t.prune()
	t.logger.Info("running a task", "id", id, "program", task.GetCommand()[0])
	t.work.Go(func() {
		defer cancel()
		t.run(life, task, begun)
		t.mu.Lock()
		delete(t.running, id)
		t.mu.Unlock()
		close(one.done)
	})
	return one, nil, nil
}

// run runs the command and stores its result, unless the agent shuts down first.
func (t *Tasks) run(ctx context.Context, task *agentv1.Task, result *agentv1.TaskResult) {
	timeout := defaultTimeout
	if d := task.GetTimeout().AsDuration(); d > 0 {
		timeout = d
	}
	var env []string
	for name, value := range task.GetEnvironment() {
		env = append(env, name+"="+value)
	}
	slices.Sort(env)
	out := &tail{}
	exit, err := t.runner.Stream(ctx, host.Command{
		Path: task.GetCommand()[0], Args: task.GetCommand()[1:], Stdin: bytes.NewReader(task.GetStdin()), Env: env, Timeout: timeout,
	}, out, out)
	if t.life.Err() != nil {
		return
	}
	result.State, result.Exit, result.Output, result.Ended = Ended, int32(exit), out.bytes(), timestamppb.Now()
	if errors.Is(err, context.Canceled) {
		result.Error = "killed: cancelled or timed out"
	} else if err != nil {
		result.Error = err.Error()
	}
	result.Files = t.collect(task.GetCollect())
	if err := t.write(task.GetId(), result); err != nil {
		t.logger.Error("cannot store the result of a task", "id", task.GetId(), "error", err)
	}
}

// collect reads the tails of files, up to maxCollected bytes in total.
func (t *Tasks) collect(paths []string) []*agentv1.TaskFile {
	var files []*agentv1.TaskFile
	room := int64(maxCollected)
	for _, path := range paths {
		f := &agentv1.TaskFile{Path: path}
		data, size, err := t.readTail(path, room)
		if err != nil {
			f.Error = err.Error()
		}
		f.Data, f.Size = data, uint64(size)
		room -= int64(len(data))
		files = append(files, f)
	}
	return files
}

// readTail returns at most the last limit bytes of a file, and the file's size.
func (t *Tasks) readTail(path string, limit int64) ([]byte, int64, error) {
	// Without O_NONBLOCK, opening a named pipe would wait for a writer.
	f, err := os.OpenFile(filepath.Join(t.host.Root, path), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	if !info.Mode().IsRegular() {
		return nil, 0, errors.New("not a regular file")
	}
	if _, err := f.Seek(max(0, info.Size()-limit), io.SeekStart); err != nil {
		return nil, info.Size(), err
	}
	data, err := io.ReadAll(io.LimitReader(f, limit))
	return data, info.Size(), err
}

func (t *Tasks) read(id string) (*agentv1.TaskResult, error) {
	data, err := t.host.ReadFile(Dir + "/" + id)
	if err != nil {
		return nil, err
	}
	r := &agentv1.TaskResult{}
	return r, proto.Unmarshal(data, r)
}

func (t *Tasks) write(id string, r *agentv1.TaskResult) error {
	data, err := proto.Marshal(r)
	if err != nil {
		return err
	}
	if err := t.host.MkdirAll(Dir, 0o700); err != nil {
		return err
	}
	return t.host.WriteFile(Dir+"/"+id, data, host.Attributes{Mode: 0o600})
}

// prune deletes the oldest results beyond the limits. Errors are ignored: the next task tries again.
func (t *Tasks) prune() {
	dir := filepath.Join(t.host.Root, Dir)
	entries, _ := os.ReadDir(dir)
	var files []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil && t.running[e.Name()] == nil {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var size int64
	for i, f := range files {
		if size += f.Size(); i >= maxKept || size > maxKeptBytes {
			_ = os.Remove(filepath.Join(dir, f.Name()))
		}
	}
}

// tail keeps the last maxOutput bytes written to it. It is safe for concurrent use.
type tail struct {
	mu  sync.Mutex
	buf []byte
}

func (e *tail) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.buf = append(e.buf, p...)
	if len(e.buf) > 2*maxOutput {
		e.buf = append(e.buf[:0], e.buf[len(e.buf)-maxOutput:]...)
	}
	return len(p), nil
}

func (e *tail) bytes() []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.buf[max(0, len(e.buf)-maxOutput):]
}
