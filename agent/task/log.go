package task

import (
	"context"
	"io"
	"os"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/tasklog"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// A log has the first maxHead bytes of the output as they are printed, and the last maxTail once the command has ended.
	maxHead = 15 << 20
	maxTail = 1 << 20
	// logInterval is how long small writes are gathered into one chunk, and how often a waiting reader looks for more.
	logInterval = 50 * time.Millisecond
	// maxLogWait bounds ReadOutput.wait.
	maxLogWait = time.Minute
)

// log writes the output of a task's command to a file. It never fails: a full disk is treated like reaching maxHead.
type log struct {
	mu sync.Mutex
	// file is nil if it could not be created. size is the total size of its complete records.
	file *os.File
	size uint64
	// open is the chunk that is being gathered.
	open *agentv1.OutputChunk
	// tail buffers the latest chunks that did not fit into the file, until close writes them. dropped counts the bytes discarded before
	// them.
	tail     []*agentv1.OutputChunk
	tailSize uint64
	dropped  uint64
}

type logStream struct {
	*log
	stderr bool
}

func (l *log) stream(stderr bool) io.Writer { return logStream{l, stderr} }

// Write adds p to the open chunk. It starts a new chunk when that one is full or belongs to the other stream. It never fails.
func (s logStream) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for rest := p; len(rest) > 0; {
		if s.open.GetStderr() != s.stderr || len(s.open.GetData()) == tasklog.MaxChunk {
			s.flush()
		}
		if s.open == nil {
			s.open = &agentv1.OutputChunk{Stderr: s.stderr}
			s.flushSoon()
		}
		n := min(len(rest), tasklog.MaxChunk-len(s.open.Data))
		s.open.Data, rest = append(s.open.Data, rest[:n]...), rest[n:]
	}
	return len(p), nil
}

func (l *log) flushSoon() {
	// The file takes no more output until close, so no reader would see an early flush.
	if len(l.tail) > 0 {
		return
	}
	time.AfterFunc(logInterval, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.flush()
	})
}

// flush writes the open chunk to the file if there is room, and otherwise adds it to the tail.
func (l *log) flush() {
	c := l.open
	l.open = nil
	if c == nil {
		return
	}
	fitsInHead := len(l.tail) == 0 && l.size+tasklog.Size(c) <= maxHead
	if fitsInHead && l.append(c) {
		return
	}
	l.tail = append(l.tail, c)
	l.tailSize += tasklog.Size(c)
	for l.tailSize > maxTail {
		l.dropped += uint64(len(l.tail[0].Data))
		l.tailSize -= tasklog.Size(l.tail[0])
		l.tail = l.tail[1:]
	}
}

// append writes a whole record or nothing.
func (l *log) append(c *agentv1.OutputChunk) bool {
	if l.file == nil {
		return false
	}
	if tasklog.Append(io.NewOffsetWriter(l.file, int64(l.size)), c) != nil {
		_ = l.file.Truncate(int64(l.size))
		return false
	}
	l.size += tasklog.Size(c)
	return true
}

func (l *log) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flush()
	for _, c := range append(l.tail, &agentv1.OutputChunk{End: true}) {
		// Each record says how many bytes were lost before it. A record that cannot be written adds to the next one's count.
		if c.Dropped = l.dropped; l.append(c) {
			l.dropped = 0
		} else {
			l.dropped += uint64(len(c.Data))
		}
	}
	if l.file != nil {
		// Sync, because the workflow's next step may be a reboot.
		_ = l.file.Sync()
		_ = l.file.Close()
	}
}

// ReadOutput returns a part of a task's log. It waits up to req.Wait for the task to begin or to print more.
func (t *Tasks) ReadOutput(ctx context.Context, req *agentv1.ReadOutput) (*agentv1.OutputPart, error) {
	id := req.GetTask()
	if !validID().MatchString(id) {
		return nil, errs.New(errs.Invalid, "a task needs an id")
	}
	deadline := time.Now().Add(min(req.GetWait().AsDuration(), maxLogWait))
	for {
		// A task has its result only after its log was closed.
		result, err := t.read(id)
		over := err == nil && result.GetState() != Running
		part, err := tasklog.Read(t.path(logDir, id), req)
		switch {
		case err != nil:
			return nil, errs.New(errs.Internal, "cannot read the log of a task: %w", err)
		case over && !part.Absent && len(part.Chunks) == 0:
			// A crash or a full disk has kept the last record from being written.
			end := &agentv1.OutputChunk{End: true}
			part.Chunks, part.Next, part.Complete = append(part.Chunks, end), part.Next+tasklog.Size(end), true
			return part, nil
		case over || len(part.Chunks) > 0 || !time.Now().Before(deadline):
			return part, nil
		}
		if !times.Sleep(ctx, logInterval) {
			return nil, ctx.Err()
		}
	}
}
