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
	// maxReaders bounds the parts that one stream has in memory or on their way.
	maxReaders = 32
	// patience is how long a follower waits for a source of recent output, because agents reconnect after a server has failed. Output
	// is recent for as long as a client tries to reach a server.
	patience = 20 * time.Second
	recent   = 5 * time.Minute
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

// Stream sends the output of a run. All pieces of a step precede those of the next. Unless it follows, it sends machine after machine.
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
		// A step whose selection failed begins again when it is retried.
		begun := func(r *provisionrv1.WorkflowRun) bool {
			return i < len(r.GetSteps())-1 || i < len(r.GetSteps()) && r.GetSteps()[i].GetAttempt() > 0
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
			if selects(req.GetStep(), run.GetSteps()[i].GetName()) && selects(req.GetMachine(), m.GetName()) {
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

func selects(wanted, name string) bool { return wanted == "" || wanted == name }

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

// sendMachine sends the commands of a machine in a step, until the next step begins: before that, a person may retry them.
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

// pass reads a batch and sends it. It returns the errors of reading and of sending apart.
func (s *stream) pass(ctx context.Context, c command, offset, tail uint64) (b batch, unread, unsent error) {
	s.readers <- struct{}{}
	defer func() { <-s.readers }()
	b, unread = s.readBatch(ctx, c, offset, tail)
	unsent = s.emit(b.pieces...)
	b.pieces = nil
	return b, unread, unsent
}

// sendCommand sends a command's output to its end or, unless the stream follows, as far as it has been printed.
func (s *stream) sendCommand(ctx context.Context, c command, tail uint64) error {
	offset := s.req.GetOffsets()[c.log]
	header := c.piece(offset)
	header.Command = c.text
	if err := s.emit(header); err != nil {
		return err
	}
	var failingSince time.Time
	for told := false; ctx.Err() == nil; {
		b, unread, err := s.pass(ctx, c, offset, tail)
		if err != nil {
			return err
		}
		last := c.piece(b.next)
		switch {
		case b.next > offset && !b.complete:
			offset, tail, failingSince = b.next, 0, time.Time{}
			continue
		case b.complete, c.result != nil && unread == nil:
		case c.result != nil:
			if failingSince.IsZero() {
				failingSince = time.Now()
			}
			mayPass := errs.Is(unread, errs.Unavailable) && time.Since(c.result.GetEnded().AsTime()) < recent
			if s.req.GetFollow() && mayPass && time.Since(failingSince) < patience && times.Sleep(ctx, pollInterval) {
				continue
			}
			last = s.remains(ctx, c, offset, unread)
		default:
			if unread != nil && !told && (unread == errOldAgent || !s.req.GetFollow()) {
				last.Missing, told = unread.Error(), true
				err = s.emit(last)
			}
			if err != nil || !s.req.GetFollow() {
				return err
			}
			if unread == nil {
				tail = 0
			}
			var exists bool
			if c.result, exists = s.awaitMore(ctx, c, offset); exists {
				continue
			}
			last = c.piece(offset)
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
