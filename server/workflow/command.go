package workflow

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/text/mask"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// longPoll is how long an agent delays its response while a command is still running. askTimeout limits any request to an agent.
	longPoll   = 20 * time.Second
	askTimeout = longPoll + 15*time.Second
	// resultGrace is how long a machine has to report a command that is overdue or cancelled, before the result counts as unknown.
	resultGrace = 2 * time.Minute
)

// command is the operation that runs one command of a workflow on one machine. It sends the command to the machine's agent as a task.
// The agent deduplicates tasks by ID, so the same request both starts the task and polls for its result.
type command struct {
	machine string
	task    *agentv1.Task
	// secrets maps environment variables to the names of secrets.
	secrets  map[string]string
	deadline time.Time
}

func (c command) execute(ctx context.Context, x *executor) outcome {
	return x.saveLog(ctx, c.machine, c.poll(ctx, x, c.deadline, x.inherited))
}

func (c command) abort(ctx context.Context, x *executor) outcome {
	return x.saveLog(ctx, c.machine, c.poll(ctx, x, time.Now(), true))
}

// poll sends the task until the agent reports its result. After the deadline it sends a cancellation instead, which starts nothing and
// still returns the result of a finished task. maybeSent is true if the agent may already have the task.
func (c command) poll(ctx context.Context, x *executor, deadline time.Time, maybeSent bool) outcome {
	task := proto.CloneOf(c.task)
	task.Id, task.Wait = x.key, durationpb.New(longPoll)
	task.Secrets = c.secrets
	used := secrets{}
	for _, m := range task.Masks {
		used[string(m.Text)] = m.Label
	}
	for variable, name := range c.secrets {
		value, err := used.open(x, name)
		// A command must be stopped even if its secret is gone or no longer allowed.
		if err != nil && time.Now().Before(deadline) {
			return outcome{problem: err.Error(), unknown: maybeSent}
		}
		task.Environment[variable] = value
	}
	giveUp := time.Now().Add(max(0, time.Until(deadline)) + resultGrace)
	for ctx.Err() == nil {
		overdue := !time.Now().Before(deadline)
		m := x.Store.Read().Machine(c.machine)
		switch {
		case isTerminated(m):
			return outcome{problem: "the machine was terminated", unknown: maybeSent}
		case time.Now().After(giveUp):
			return outcome{problem: "the machine did not report a result in time", unknown: maybeSent}
		// The agent is connected. The cases below apply only while it is not.
		case x.Agents.HasSession(c.machine):
			request := proto.CloneOf(task)
			if request.Cancel = overdue; overdue {
				request.Environment = nil // A cancellation needs no secrets.
			}
			answer, err := x.ask(ctx, c.machine, askTimeout, &agentv1.Ask{Kind: &agentv1.Ask_Task{Task: request}})
			if err == nil && answer.GetTask().GetState() != runstate.Running {
				return taskOutcome(answer.GetTask(), used)
			}
			if errs.Is(err, errs.Conflict) && !maybeSent { // Refusing a later poll says nothing about the command.
				return outcomeOf(err)
			}
			maybeSent = true
		case findings.Stopped(m):
			// In a turn, an earlier command may have powered the machine off. An unknown result pauses the run, which keeps
			// the machine on hold.
			return outcome{problem: machineStopped, unknown: maybeSent || task.GetHeld()}
		case findings.Unlisted(m) && maybeSent:
			return outcome{problem: "the provider no longer lists the machine", unknown: true}
		// The agent never got the task, so the command has certainly not run. If no case matches, wait for the agent to reconnect.
		case !maybeSent && (overdue || m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_UNREACHABLE):
			return outcome{problem: "unreachable: its agent is not connected"}
		}
		times.Sleep(ctx, retryInterval)
	}
	return outcome{}
}

func (x *executor) ask(ctx context.Context, machine string, timeout time.Duration, ask *agentv1.Ask) (*agentv1.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return x.Agents.Ask(ctx, machine, ask)
}

// taskOutcome converts an agent's result, redacting the secrets that the task used.
func taskOutcome(r *agentv1.TaskResult, used secrets) outcome {
	out := outcome{
		unknown: r.GetState() != "ended", exit: r.GetExit(), problem: clip(used.redact(r.GetError())), output: clip(used.redact(string(r.GetOutput()))),
	}
	out.printed = outputFields(r)
	for _, f := range r.GetFiles() {
		data := []byte(used.redact(string(f.GetData())))
		out.files = append(out.files, &provisionrv1.CollectedFile{Path: f.GetPath(), Size: f.GetSize(), Data: data, Error: f.GetError()})
	}
	return out
}

// secrets is the set of secrets that an operation has used, which must be redacted from its output.
type secrets mask.Set

// open returns the value of a secret and remembers it for redact.
func (s secrets) open(x *executor, name string) (string, error) {
	record, err := findSecret(x.Store.Read(), x.run.GetMetadata().GetName(), name)
	if err != nil {
		return "", err
	}
	value, err := x.Secret(record)
	mask.Set(s).Add(name, string(value))
	return string(value), err
}

// redact replaces secrets by their names.
func (s secrets) redact(text string) string { return mask.Set(s).Replace(text) }
