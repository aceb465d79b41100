package runlog

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// maxReaders limits the parts of logs that one stream has in memory or in flight.
	maxReaders = 32
	// A stream in follow mode retries an unavailable log for retryFor, because agents need time to reconnect after a server fails. It
	// does so only if the command ended within recentWindow, which is how long a client keeps trying to reach a server.
	retryFor     = 20 * time.Second
	recentWindow = 5 * time.Minute
)

// stream is one call of [Logs.Stream].
type stream struct {
	*Logs
	req *provisionrv1.GetWorkflowOutputRequest
	// first is the run as it was when the call began.
	first   *provisionrv1.WorkflowRun
	readers chan struct{}
	sending sync.Mutex
	send    func(*provisionrv1.WorkflowOutput) error
}

// Stream sends the output of a run's commands, step by step. With req.Follow, it waits for new output and interleaves the machines of a
// step. Otherwise it sends one machine after another.
func (l *Logs) Stream(ctx context.Context, run *provisionrv1.WorkflowRun, req *provisionrv1.GetWorkflowOutputRequest,
	send func(*provisionrv1.WorkflowOutput) error,
) error {
	named := func(s *provisionrv1.WorkflowStep) bool { return s.GetName() == req.GetStep() }
	if req.GetStep() != "" && !slices.ContainsFunc(run.GetSpec().GetSteps(), named) {
		return errs.New(errs.NotFound, "run %s has no step %.80q", req.GetName(), req.GetStep()).
			WithHint("`provisionr workflow show %s` lists its steps", req.GetName())
	}
	s := &stream{Logs: l, req: req, first: run, readers: make(chan struct{}, maxReaders), send: send}
	found := req.GetMachine() == ""
	for i := 0; ; i++ {
		// A step whose selection of machines failed has attempt 0. It has not begun, because a retry selects its machines again.
		begun := func(r *provisionrv1.WorkflowRun) bool {
			current := len(r.GetSteps()) - 1
			return i < current || (i == current && r.GetSteps()[i].GetAttempt() > 0)
		}
		if run = s.await(ctx, begun); i >= len(run.GetSteps()) || ctx.Err() != nil {
			break
		}
		group, ctx := errgroup.WithContext(ctx)
		if !req.GetFollow() {
			group.SetLimit(1)
		}
		for j, m := range run.GetSteps()[i].GetMachines() {
			found = found || m.GetName() == req.GetMachine()
			if matchesFilter(req.GetStep(), run.GetSteps()[i].GetName()) && matchesFilter(req.GetMachine(), m.GetName()) {
				group.Go(func() error { return s.sendMachine(ctx, i, j) })
			}
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	if !found && run.GetEnded() != nil {
		return errs.New(errs.NotFound, "run %s did not work on a machine named %.80q", req.GetName(), req.GetMachine())
	}
	return ctx.Err()
}

func matchesFilter(wanted, name string) bool { return wanted == "" || wanted == name }

// current returns the run, or nil if it has left the history.
func (s *stream) current() *provisionrv1.WorkflowRun {
	if !s.req.GetFollow() {
		return s.first
	}
	if run := s.config.State.Read().Run(s.req.GetName()); run.GetMetadata().GetUid() == s.first.GetMetadata().GetUid() {
		return run
	}
	return nil
}

// await returns the run once it meets a condition, or once there is nothing more to wait for.
func (s *stream) await(ctx context.Context, met func(*provisionrv1.WorkflowRun) bool) *provisionrv1.WorkflowRun {
	for {
		changed := s.config.State.Watch(state.TableRuns)
		run := s.current()
		if met(run) || !s.req.GetFollow() || run == nil || run.GetEnded() != nil {
			return run
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return run
		}
	}
}

// sendMachine sends the output of one machine's commands in a step. In follow mode it continues until the next step begins, because a
// user may retry the commands until then.
func (s *stream) sendMachine(ctx context.Context, step, machine int) error {
	for at := (position{step: step, machine: machine}); ctx.Err() == nil; at.n++ {
		var c command
		var ok bool
		s.await(ctx, func(run *provisionrv1.WorkflowRun) bool {
			c, ok = at.command(s.config.State.Read(), run)
			return ok || step < len(run.GetSteps())-1
		})
		if !ok {
			break
		}
		tail := uint64(0)
		// The tail limit applies only to a command that had begun before this call, and whose output the client is not resuming.
		if _, begun := at.result(s.first); begun && s.req.GetOffsets()[c.log] == 0 {
			tail = s.req.GetTail()
		}
		if err := s.sendCommand(ctx, c, tail); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (s *stream) emit(pieces ...*provisionrv1.WorkflowOutput) error {
	s.sending.Lock()
	defer s.sending.Unlock()
	for _, p := range pieces {
		if err := s.send(p); err != nil {
			return err
		}
	}
	return nil
}

// sendBatch reads one batch of a command's log and sends it.
func (s *stream) sendBatch(ctx context.Context, c command, offset, tail uint64) (b batch, readErr, sendErr error) {
	s.readers <- struct{}{}
	defer func() { <-s.readers }()
	b, readErr = s.readBatch(ctx, c, offset, tail)
	sendErr = s.emit(b.pieces...)
	b.pieces = nil
	return b, readErr, sendErr
}

// sendCommand sends a command's output. In follow mode it continues until the command ends. Otherwise it sends only the output so far.
func (s *stream) sendCommand(ctx context.Context, c command, tail uint64) error {
	offset := s.req.GetOffsets()[c.log]
	header := c.newPiece(offset)
	header.Command = c.text
	if err := s.emit(header); err != nil {
		return err
	}
	var failingSince time.Time
	for ctx.Err() == nil {
		b, readErr, err := s.sendBatch(ctx, c, offset, tail)
		if err != nil {
			return err
		}
		last := c.newPiece(b.next)
		switch {
		case b.next > offset && !b.complete: // There may be more to read.
			offset, tail, failingSince = b.next, 0, time.Time{}
			continue
		case b.complete, c.result != nil && readErr == nil: // Everything has been sent.
		case c.result != nil: // The command has ended, but its log cannot be read.
			if failingSince.IsZero() {
				failingSince = time.Now()
			}
			temporary := errs.Is(readErr, errs.Unavailable) && time.Since(c.result.GetEnded().AsTime()) < recentWindow
			if s.req.GetFollow() && temporary && time.Since(failingSince) < retryFor && times.Sleep(ctx, pollInterval) {
				continue
			}
			last = s.fallbackPiece(ctx, c, offset, readErr)
		default: // The command is still running.
			// In follow mode a failed read is retried silently.
			if !s.req.GetFollow() {
				if readErr == nil {
					return nil
				}
				last.Missing = readErr.Error()
				return s.emit(last)
			}
			if readErr == nil {
				tail = 0
			}
			var exists bool
			if c.result, exists = s.awaitMore(ctx, c, offset); exists {
				continue
			}
			last = c.newPiece(offset)
		}
		last.Ended = true
		return s.emit(last)
	}
	return ctx.Err()
}

// awaitMore waits until a running command may have printed more, or has a result.
func (s *stream) awaitMore(ctx context.Context, c command, offset uint64) (result *provisionrv1.CommandResult, exists bool) {
	printed := s.poll(ctx, c.machine.GetId(), c.log, offset)
	for {
		changed := s.config.State.Watch(state.TableRuns)
		if r, exists := c.at.result(s.current()); r != nil || !exists {
			return r, exists
		}
		select {
		case <-changed:
		case <-printed:
			return c.at.result(s.current())
		case <-ctx.Done():
			return nil, true
		}
	}
}
