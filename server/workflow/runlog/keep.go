package runlog

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/tasklog"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state/brake"
)

const (
	// keepWithin is how long a run waits for a copy. A slower one goes on in the background, for at most copyTimeout.
	keepWithin  = 10 * time.Second
	copyTimeout = 2 * time.Minute
	// copiers limits the concurrent copies, and maxQueued the waiting ones. If the queue is full, a log remains only on its machine.
	copiers   = 8
	maxQueued = 10000
	// maxCopy bounds a copy, in bytes. An agent keeps less.
	maxCopy = 32 << 20
	// Copies are pruned every pruneInterval, and whenever pruneAfter bytes have been added.
	pruneInterval = 10 * time.Minute
	pruneAfter    = 64 << 20
	// tailSuffix is appended to a log's ID to name a file with only the log's end, which is stored if the full log cannot be copied.
	// Its offsets do not match those of the full log.
	tailSuffix = ".tail"
)

type copyJob struct {
	machine, id string
	result      *agentv1.TaskResult
	done        chan struct{}
}

// Keep copies the log of a finished task from its machine to this server, waiting at most keepWithin. result is nil if the agent
// returned none. The caller must already have masked the secrets in result.
func (l *Logs) Keep(ctx context.Context, machineID, id string, result *agentv1.TaskResult) {
	job := copyJob{machine: machineID, id: id, result: result, done: make(chan struct{})}
	select {
	case l.queue <- job:
	default:
		l.config.Logger.Warn("cannot copy a command's output: too many copies are waiting", "log", id)
		return
	}
	select {
	case <-job.done:
	case <-time.After(keepWithin):
	case <-ctx.Done():
	}
}

// Run makes and prunes copies until ctx ends. The state must have caught up with the log, or copies of runs that it lacks are deleted.
func (l *Logs) Run(ctx context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	for range copiers {
		workers.Go(func() {
			for {
				select {
				case job := <-l.queue:
					l.copy(ctx, job)
				case <-ctx.Done():
					return
				}
			}
		})
	}
	for l.prune(); times.Sleep(ctx, pruneInterval); {
		l.prune()
	}
	return nil
}

func (l *Logs) copy(ctx context.Context, job copyJob) {
	defer close(job.done)
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	tail := job.result.GetOutput()
	writeTail := func(w io.Writer) error {
		dropped := job.result.GetPrinted() - min(job.result.GetPrinted(), uint64(len(tail)))
		return tasklog.Append(w, &agentv1.OutputChunk{Data: tail[max(0, len(tail)-tasklog.MaxChunk):], Dropped: dropped})
	}
	if printedNothing := job.result.GetState() == "ended" && job.result.GetPrinted() == 0; printedNothing {
		return
	}
	err := l.store(job.id, func(w io.Writer) error { return l.fetch(ctx, job, w) })
	if err != nil && len(tail) > 0 {
		err = errors.Join(err, l.store(job.id+tailSuffix, writeTail))
		l.config.Logger.Warn("cannot copy a command's output", "log", job.id, "error", err)
	}
}

func (l *Logs) store(id string, fill func(io.Writer) error) error {
	size, err := l.config.Copies.write(id, fill)
	if l.written.Add(size) > pruneAfter {
		l.prune()
	}
	return err
}

// fetch downloads a log from the agent into w.
func (l *Logs) fetch(ctx context.Context, job copyJob, w io.Writer) error {
	for offset := uint64(0); offset <= maxCopy; {
		part, err := l.readAgent(ctx, job.machine, &agentv1.ReadOutput{Task: job.id, Offset: offset})
		if err != nil {
			return err
		}
		if part.GetAbsent() {
			return errs.New(errs.NotFound, "the machine does not have it")
		}
		for _, c := range part.GetChunks() {
			if err := tasklog.Append(w, c); err != nil {
				return err
			}
			offset += tasklog.Size(c)
		}
		if part.GetComplete() || len(part.GetChunks()) == 0 { // The log of an agent that died has no last record.
			return nil
		}
	}
	return errs.New(errs.Exhausted, "it is larger than %d MiB", maxCopy>>20)
}

func (l *Logs) prune() {
	if brake.Prune.Waits(l.config.State.Read()) {
		return // A newer snapshot may yet be restored, with more runs.
	}
	l.pruning.Lock()
	defer l.pruning.Unlock()
	l.written.Store(0)
	var runs map[string]bool
	// The state is read after the directory, so it has the run of every file.
	exists := func(uid string) bool {
		if runs == nil {
			runs = map[string]bool{}
			for r := range l.config.State.Read().Runs() {
				runs[r.GetMetadata().GetUid()] = true
			}
		}
		return runs[uid]
	}
	if err := l.config.Copies.prune(exists, maxBytes-pruneAfter); err != nil {
		l.config.Logger.Warn("cannot delete old output of commands", "error", err)
	}
}
