// Package agenttask runs a command on a machine as a task of its agent, and follows it to its result. The agent runs a task at most once
// per ID, and the same request both starts and polls it. A broken session or a new leader therefore neither kills nor repeats the command.
package agenttask

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// ResultGrace is how long a machine has to report a command that is overdue, before the result counts as unknown.
	ResultGrace = 2 * time.Minute
	// answerGrace is how long an answer may take beyond the task's Wait.
	answerGrace  = 15 * time.Second
	pollInterval = time.Second
)

// MachineStopped is the reason given for a machine that is powered off.
const MachineStopped = "the machine has stopped"

// Agents reaches machines through whichever member holds their session.
type Agents interface {
	// HasSession reports whether Ask could reach the machine now.
	HasSession(machineID string) bool
	// Ask fails with kind Conflict if the agent refuses, and with kind Canceled if the session ends before the answer, which a reboot can
	// cause. Unless it was refused, a request that has failed may or may not have arrived.
	Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error)
}

// Call is a task for one machine.
type Call struct {
	Agents  Agents
	Store   interface{ Read() *state.Snapshot }
	Machine string
	Task    *agentv1.Task
	// After the Deadline the task is cancelled, which starts nothing and still returns the result of a finished task.
	Deadline time.Time
	// MaybeSent is true if the agent may already have the task.
	MaybeSent bool
	// BeforePoll, if set, is told for how long the agent has not answered, and may update Task. If it returns an error, Follow tries once
	// to cancel the task, and returns that error.
	BeforePoll func(silence time.Duration) error
}

// NoResult is the error of a task whose agent has reported no result.
type NoResult struct {
	Reason string
	// MayHaveRun is false if the machine is certainly untouched.
	MayHaveRun bool
}

func (e *NoResult) Error() string { return e.Reason }

// Follow sends the task until the agent reports its end. Its error is a [NoResult], the agent's refusal, or that of ctx or BeforePoll.
func (c Call) Follow(ctx context.Context) (*agentv1.TaskResult, error) {
	giveUp := time.Now().Add(max(0, time.Until(c.Deadline)) + ResultGrace)
	for lastAnswer := time.Now(); ctx.Err() == nil; times.Sleep(ctx, pollInterval) {
		if c.BeforePoll != nil {
			if err := c.BeforePoll(time.Since(lastAnswer)); err != nil {
				_, _ = c.ask(ctx, true) // If this fails, the task ends at its timeout.
				return nil, err
			}
		}
		m, overdue := c.Store.Read().Machine(c.Machine), !time.Now().Before(c.Deadline)
		phase := m.GetStatus().GetPhase()
		switch {
		case m == nil, phase == provisionrv1.Phase_PHASE_TERMINATING, phase == provisionrv1.Phase_PHASE_GONE:
			return nil, &NoResult{"the machine was terminated", c.MaybeSent}
		case time.Now().After(giveUp):
			return nil, &NoResult{"the machine did not report a result in time", c.MaybeSent}
		// The agent is connected. The cases below apply only while it is not.
		case c.Agents.HasSession(c.Machine):
			switch result, err := c.ask(ctx, overdue); {
			case err == nil && result.GetState() != runstate.Running:
				return result, nil
			case err == nil:
				lastAnswer = time.Now()
			case errs.Is(err, errs.Conflict) && !c.MaybeSent: // Refusing a later poll says nothing about the command.
				return nil, err
			}
			c.MaybeSent = true
		case findings.Stopped(m):
			// Under a hold, an earlier command may have powered the machine off.
			return nil, &NoResult{MachineStopped, c.MaybeSent || c.Task.GetHeld()}
		case findings.Unlisted(m) && c.MaybeSent:
			return nil, &NoResult{"the provider no longer lists the machine", true}
		// The agent never got the task. If no case matches, wait for the agent to reconnect.
		case !c.MaybeSent && (overdue || phase == provisionrv1.Phase_PHASE_UNREACHABLE):
			return nil, &NoResult{"unreachable: its agent is not connected", false}
		}
	}
	return nil, ctx.Err()
}

func (c Call) ask(ctx context.Context, cancelTask bool) (*agentv1.TaskResult, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Task.GetWait().AsDuration()+answerGrace)
	defer cancel()
	request := proto.CloneOf(c.Task)
	if request.Cancel = cancelTask; cancelTask {
		request.Environment = nil // A cancellation needs no secrets.
	}
	answer, err := c.Agents.Ask(ctx, c.Machine, &agentv1.Ask{Kind: &agentv1.Ask_Task{Task: request}})
	return answer.GetTask(), err
}
