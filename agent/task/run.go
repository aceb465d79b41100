package task

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/text/mask"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxOutput bounds the tail of a command's output in its result, maxCollected all files of one task, in bytes.
	maxOutput    = 16 << 10
	maxCollected = 1 << 20
	// defaultTimeout applies to tasks without a timeout.
	defaultTimeout = 5 * time.Minute
)

// run runs a task's command, writes its log, and returns its result. A task is a command that the servers request, such as a step of a
// workflow. Secrets in its output are replaced by labels such as "[secret db]". If task.Passes is not 0, a later step reads the output,
// so the result also has a copy in which the pool's secrets are intact, if any were printed.
func (s store) run(ctx context.Context, runner Runner, task *agentv1.Task) *agentv1.TaskResult {
	result := &agentv1.TaskResult{State: Ended, Started: timestamppb.Now(), Logged: true}
	// Mask the pool's secrets as well as the task's own, because a script may print a file that contains one.
	masks, taskMasks := s.host.Masks(), mask.Set{}
	for variable, name := range task.GetSecrets() {
		taskMasks.Add(name, task.GetEnvironment()[variable])
	}
	for _, m := range task.GetMasks() {
		masks.Set[string(m.GetText())] = m.GetLabel()
	}
	maps.Copy(masks.Set, taskMasks)
	log := &log{file: s.createLog(task.GetId())}
	// shown is the fully masked output, for people. passed is the output for later workflow steps, with only the task's own secrets
	// masked.
	shown := newCapture(task, masks, log.stream(false), log.stream(true))
	passed := newCapture(task, mask.Masker{Set: taskMasks}, io.Discard, io.Discard)
	var stdout, stderr io.Writer = shown.stdout, shown.stderr
	if task.GetPasses() > 0 {
		stdout, stderr = io.MultiWriter(stdout, passed.stdout), io.MultiWriter(stderr, passed.stderr)
	}

	exit, err := runner.Stream(ctx, command(task), stdout, stderr)
	shown.close()
	passed.close()
	log.close()

	result.Exit, result.Ended = int32(exit), timestamppb.Now()
	result.Output, result.Printed = shown.both.bytes(), shown.both.written
	result.Stdout, result.StdoutCut = shown.stdoutOnly.bytes(), shown.stdoutOnly.cut()
	result.Unmasked = passed.unmasked(masks)
	if errors.Is(err, context.Canceled) {
		result.Error = "killed: cancelled or timed out"
	} else if err != nil {
		result.Error = err.Error()
	}
	result.Files = s.collect(task.GetCollect())
	for _, f := range result.Files { // The result stays on this disk long after the run has deleted its secrets.
		f.Data = []byte(taskMasks.Replace(string(f.Data)))
	}
	return result
}

func command(task *agentv1.Task) host.Command {
	c := host.Command{Path: task.GetCommand()[0], Args: task.GetCommand()[1:], Timeout: defaultTimeout}
	if d := task.GetTimeout().AsDuration(); d > 0 {
		c.Timeout = d
	}
	if len(task.GetStdin()) > 0 {
		c.Stdin = bytes.NewReader(task.GetStdin())
	}
	for name, value := range task.GetEnvironment() {
		c.Env = append(c.Env, name+"="+value)
	}
	slices.Sort(c.Env)
	return c
}

// collect reads the tails of files, up to maxCollected bytes in total.
func (s store) collect(paths []string) []*agentv1.TaskFile {
	var files []*agentv1.TaskFile
	room := int64(maxCollected)
	for _, path := range paths {
		f := &agentv1.TaskFile{Path: path}
		data, size, err := s.readTail(path, room)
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
func (s store) readTail(path string, limit int64) ([]byte, int64, error) {
	f, err := s.open(path)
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

// open opens a file of the machine. A simulated machine is a directory on a server, so neither ".." nor a link may lead out of it.
func (s store) open(path string) (*os.File, error) {
	const flags = os.O_RDONLY | syscall.O_NONBLOCK // Opening a named pipe would otherwise wait for a writer.
	if filepath.Clean(s.host.Root) == "/" {
		return os.OpenFile(path, flags, 0)
	}
	root, err := s.host.Open()
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.OpenFile("."+filepath.Clean("/"+path), flags, 0)
}

// capture masks a command's streams, and keeps the end of both together and of standard output alone.
type capture struct {
	stdout, stderr   *mask.Writer
	both, stdoutOnly tail
}

func newCapture(task *agentv1.Task, masks mask.Masker, stdout, stderr io.Writer) *capture {
	c := &capture{both: tail{limit: maxOutput}, stdoutOnly: tail{limit: max(maxOutput, int(task.GetPasses()))}}
	c.stdout = masks.Set.Writer(io.MultiWriter(stdout, &c.both, &c.stdoutOnly))
	c.stderr = masks.Set.Writer(io.MultiWriter(stderr, &c.both))
	c.stdout.IncludeEarlier(masks.Earlier)
	c.stderr.IncludeEarlier(masks.Earlier)
	return c
}

func (c *capture) close() {
	_, _ = c.stdout.Close(), c.stderr.Close() // None of their writers fails.
}

// unmasked returns the captured output with the masks for the secrets that it contains, or nil if it contains none.
func (c *capture) unmasked(secrets mask.Masker) *agentv1.UnmaskedOutput {
	u := &agentv1.UnmaskedOutput{Output: c.both.bytes(), Stdout: c.stdoutOnly.bytes(), StdoutCut: c.stdoutOnly.cut()}
	for text, label := range secrets.In(string(u.Output) + "\n" + string(u.Stdout)) {
		printed := bytes.Contains(u.Output, []byte(text)) || bytes.Contains(u.Stdout, []byte(text))
		if printed && text != label {
			u.Masks = append(u.Masks, &agentv1.Mask{Text: []byte(text), Label: label})
		}
	}
	if len(u.Masks) == 0 {
		return nil
	}
	return u
}

// tail keeps the last limit bytes written to it. It is safe for concurrent use.
type tail struct {
	limit   int
	mu      sync.Mutex
	buf     []byte
	written uint64
}

func (e *tail) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.buf, e.written = append(e.buf, p...), e.written+uint64(len(p))
	if len(e.buf) > 2*e.limit {
		e.buf = append(e.buf[:0], e.buf[len(e.buf)-e.limit:]...)
	}
	return len(p), nil
}

func (e *tail) bytes() []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.buf[max(0, len(e.buf)-e.limit):]
}

// cut returns how many bytes were dropped, once all are written.
func (e *tail) cut() uint64 { return e.written - uint64(len(e.bytes())) }
