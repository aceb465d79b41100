package runlog

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// askTimeout limits a request for a part of a log. longPoll is how long an agent delays its response while there is no new output.
	askTimeout = 10 * time.Second
	longPoll   = 10 * time.Second
	// maxPolls bounds this server's long polls of one agent. Followers of further logs ask every pollInterval instead.
	maxPolls     = 2
	pollInterval = 250 * time.Millisecond
)

var errGone = errs.New(errs.NotFound, "the machine no longer exists")

// agentLimiter limits this server's concurrent requests to one agent. polls and reads are semaphores, and users is a reference count.
type agentLimiter struct {
	polls, reads chan struct{}
	users        int
}

// limiterFor returns the limiter for a machine. It is deleted once every caller has called release.
func (l *Logs) limiterFor(machine string) (p *agentLimiter, release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p = l.limiters[machine]; p == nil {
		p = &agentLimiter{polls: make(chan struct{}, maxPolls), reads: make(chan struct{}, 1)}
		l.limiters[machine] = p
	}
	p.users++
	return p, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if p.users--; p.users == 0 {
			delete(l.limiters, machine)
		}
	}
}

// ask sends one read request to a machine's agent, unless the machine is gone.
func (l *Logs) ask(ctx context.Context, machine string, req *agentv1.ReadOutput) (*agentv1.OutputPart, error) {
	if m := l.config.State.Read().Machine(machine); m == nil || m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return nil, errGone
	}
	answer, err := l.config.Fleet.Ask(ctx, machine, &agentv1.Ask{Kind: &agentv1.Ask_ReadOutput{ReadOutput: req}})
	return answer.GetOutput(), err
}

// readAgent returns a part of a log from the machine, without waiting for more.
func (l *Logs) readAgent(ctx context.Context, machine string, req *agentv1.ReadOutput) (*agentv1.OutputPart, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	p, release := l.limiterFor(machine)
	defer release()
	select {
	case p.reads <- struct{}{}:
		defer func() { <-p.reads }()
		return l.ask(ctx, machine, req)
	case <-ctx.Done():
		return nil, errs.New(errs.Timeout, "the machine's agent did not answer in time")
	}
}

// poll returns a channel that receives when a log may have new data after offset. It requests only the last chunk, so that a thousand
// waiting clients use little memory.
func (l *Logs) poll(ctx context.Context, machine, id string, offset uint64) <-chan singleflight.Result {
	return l.polls.DoChan(fmt.Sprint(id, " ", offset), func() (any, error) {
		// The agent keeps the request open even if the client disconnects, so ignore cancellation and keep the semaphore.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), longPoll+askTimeout)
		defer cancel()
		p, release := l.limiterFor(machine)
		defer release()
		select {
		case p.polls <- struct{}{}:
			part, _ := l.ask(ctx, machine, &agentv1.ReadOutput{Task: id, Offset: offset, Tail: 1, Wait: durationpb.New(longPoll)})
			<-p.polls
			if part.GetNext() > offset {
				return nil, nil
			}
		// This server already has maxPolls long polls at the agent, so wait for pollInterval instead.
		default:
		}
		time.Sleep(pollInterval)
		return nil, nil
	})
}

// readCopy returns a part of a log from this server or another.
func (l *Logs) readCopy(ctx context.Context, req *agentv1.ReadOutput) (*agentv1.OutputPart, error) {
	if part, err := l.config.Copies.Read(req); err == nil && !part.GetAbsent() {
		return part, nil
	}
	return l.config.Fleet.ReadCopy(ctx, req)
}

// read returns a part of a command's log from the run's record, a server's copy or the agent. If the command has ended and no source
// has the log, the error says why. It has kind Unavailable if the problem may be temporary.
func (l *Logs) read(ctx context.Context, c command, offset, tail uint64) (*agentv1.OutputPart, error) {
	req := &agentv1.ReadOutput{Task: c.log, Offset: offset, Tail: tail}
	switch {
	// The command is still running, so only the agent has its log.
	case c.result == nil:
		return l.readAgent(ctx, c.machine.GetId(), req)
	// The command has no separate log: its output is in the run's record.
	case c.result.GetLog() == "":
		part, stored := &agentv1.OutputPart{Offset: offset, Complete: true}, c.result.GetOutput()
		if offset == 0 && stored != "" {
			part.Chunks = []*agentv1.OutputChunk{{Data: []byte(stored)}}
		}
		return part, nil
	// The command printed nothing, so there is no log to fetch.
	case c.result.GetPrinted() == 0 && c.result.GetError() == "":
		return &agentv1.OutputPart{Offset: offset, Complete: true}, nil
	}
	part, errCopy := l.readCopy(ctx, req)
	if errCopy == nil && !part.GetAbsent() {
		return part, nil
	}
	part, errAgent := l.readAgent(ctx, c.machine.GetId(), req)
	if errAgent == nil && (!part.GetAbsent() || c.result.GetPrinted() == 0) {
		return part, nil
	}
	kind := errs.NotFound
	servers := fmt.Sprintf("each server keeps %d days and %d GiB", maxAge/(24*time.Hour), maxBytes>>30)
	var machine string
	if errCopy != nil {
		kind, servers = errs.Unavailable, errCopy.Error()
	}
	switch {
	case errAgent == errGone:
		machine = errGone.Error()
	case errAgent == nil:
		machine = "the machine has none either"
	default:
		kind, machine = errs.Unavailable, "the machine's agent does not answer"
	}
	return nil, errs.New(kind, "no copy of the output was found (%s), and %s", servers, machine)
}
