package workflow

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// frame is the time between two updates of the screen, unless maxBuffered lines have come before.
	frame       = 50 * time.Millisecond
	maxBuffered = 1000
	// maxHeld is how long output waits for the revision of the run that it should follow.
	maxHeld = 5 * time.Second
)

// transient reports whether another attempt, perhaps at another server, may succeed.
func transient(err error) bool {
	return errs.Is(errs.FromRPC(err), errs.Unavailable) || errs.Is(errs.FromRPC(err), errs.Timeout)
}

// watchRun passes on each revision of a run until it ends or, unless it follows, the present one.
func watchRun(ctx context.Context, c *session.Client, name string, follow bool, each func(*provisionrv1.WorkflowRun)) error {
	req := &provisionrv1.GetWorkflowRunRequest{Name: name, Wait: durationpb.New(20 * time.Second), OmitOutput: true}
	for reached := time.Now(); ; {
		r, err := c.Workflows.GetWorkflowRun(ctx, req)
		switch {
		case err == nil:
			req.Revision, reached = r.GetRevision(), time.Now()
			if each(r); r.GetEnded() != nil || !follow {
				return nil
			}
		case !follow || !transient(err) || ctx.Err() != nil || time.Since(reached) > maxOutage:
			return err
		default:
			times.Sleep(ctx, time.Second)
		}
	}
}

// watchOutput passes on each piece of a run's output once. If it follows, it continues where it was when a server fails.
func watchOutput(ctx context.Context, c *session.Client, req *provisionrv1.GetWorkflowOutputRequest, each func(*provisionrv1.WorkflowOutput)) error {
	req = proto.CloneOf(req)
	req.Offsets = map[string]uint64{}
	ended := map[string]bool{}
	for reached := time.Now(); ; {
		began := time.Now()
		stream, err := c.Workflows.GetWorkflowOutput(ctx, proto.CloneOf(req))
		for err == nil {
			var p *provisionrv1.WorkflowOutput
			if p, err = stream.Recv(); err != nil {
				break
			}
			_, begun := req.Offsets[p.GetLog()]
			if !ended[p.GetLog()] && (!begun || p.GetCommand() == "") {
				each(p)
			}
			req.Offsets[p.GetLog()], ended[p.GetLog()] = p.GetOffset(), ended[p.GetLog()] || p.GetEnded()
			req.Tail, reached = 0, time.Now() // A tail would skip what is printed during an outage.
		}
		if time.Since(began) > time.Minute { // It was connected, and nothing was printed.
			reached = time.Now()
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case !req.GetFollow() || !transient(err) || ctx.Err() != nil || time.Since(reached) > maxOutage:
			return err
		}
		times.Sleep(ctx, time.Second)
	}
}

// watch prints a run's progress and its output, merged in order, and returns the last revision.
func (f followFlags) watch(ctx context.Context, c *session.Client, s render.Streams, req *provisionrv1.GetWorkflowOutputRequest,
) (*provisionrv1.WorkflowRun, error) {
	ctx, cancel := context.WithCancel(ctx)
	var sources sync.WaitGroup
	defer sources.Wait()
	defer cancel()
	var errRun, errOutput error
	revisions, pieces := make(chan *provisionrv1.WorkflowRun), make(chan *provisionrv1.WorkflowOutput)
	sources.Go(func() {
		defer close(revisions)
		errRun = watchRun(ctx, c, req.GetName(), req.GetFollow(), sendTo(ctx, revisions))
	})
	sources.Go(func() {
		defer close(pieces)
		errOutput = watchOutput(ctx, c, req, sendTo(ctx, pieces))
	})

	log := newRunLog(req, render.Colours(s.Out))
	if !f.lines && !f.full {
		log.repeats = newRepeats()
	}
	show := f.screen(s, log)
	defer func() {
		log.catchUp()
		log.add(log.repeats.take()...)
		show()
	}()
	frames := time.NewTicker(frame)
	defer frames.Stop()
	// held is a piece that has overtaken the run's revisions.
	var held *provisionrv1.WorkflowOutput
	var heldSince time.Time
	for runs, output := revisions, pieces; runs != nil || output != nil; {
		if held != nil && (log.expects(held) || runs == nil || time.Since(heldSince) > maxHeld) {
			log.piece(held)
			held = nil
		}
		next := output
		if held != nil {
			next = nil
		}
		select {
		case r, ok := <-runs:
			if ok {
				log.update(r)
			} else if runs = nil; errRun != nil {
				return nil, errRun
			}
		case p, ok := <-next:
			if held, heldSince = p, time.Now(); ok {
				break
			}
			switch kind := errs.KindOf(errs.FromRPC(errOutput)); {
			case errOutput == nil, kind == errs.Unsupported: // A server of 0.2.0 has the output in the run.
			case kind == errs.Denied:
				fmt.Fprintf(s.Err, "the output is not shown: %s\n", render.Clean(errs.FromRPC(errOutput).Error()))
			default:
				return nil, errOutput
			}
			output = nil
			log.endOutput()
		case <-frames.C:
			log.tick()
			show()
		}
		if len(log.lines) > maxBuffered {
			show()
		}
	}
	return log.run, nil
}

func sendTo[T any](ctx context.Context, to chan<- T) func(T) {
	return func(value T) {
		select {
		case to <- value:
		case <-ctx.Done():
		}
	}
}

// screen returns a function that prints a log's new lines. On a terminal, the state of the run stays below them.
func (f followFlags) screen(s render.Streams, log *runLog) func() {
	if _, _, ok := render.TerminalSize(s.Out); !ok || f.lines {
		return func() { io.WriteString(s.Out, joinLines(log.take())) }
	}
	log.stateShown = true
	var drawn *provisionrv1.WorkflowRun
	var status []string
	return func() {
		lines, erase := log.take(), render.EraseLines(len(status))
		if log.run == nil || len(lines) == 0 && drawn == log.run {
			return
		}
		if drawn != log.run {
			drawn, status = log.run, f.statusLines(s, log.run)
		}
		io.WriteString(s.Out, erase+joinLines(lines)+joinLines(status))
	}
}

// statusLines renders a run so that it can be erased again, and leaves half of the terminal to the output unless the run asks for approval.
func (f followFlags) statusLines(s render.Streams, r *provisionrv1.WorkflowRun) []string {
	lines := append([]string{""}, renderRun(r, render.Colours(s.Out), f.full)...)
	width, height, ok := render.TerminalSize(s.Out)
	if !ok || r.GetEnded() != nil {
		return lines
	}
	if openGate(r) == nil {
		height /= 2
	}
	lines = lines[max(0, len(lines)-max(1, height-1)):]
	for i := range lines {
		lines[i] = render.Clip(lines[i], width-1)
	}
	return lines
}

func joinLines(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}
