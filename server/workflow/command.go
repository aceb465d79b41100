package workflow

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/text/mask"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/machine/agenttask"
)

const (
	// longPoll is how long an agent delays its response while a command is still running. askTimeout limits any request to an agent.
	longPoll   = 20 * time.Second
	askTimeout = longPoll + 15*time.Second
)

// command is the operation that runs one command of a workflow on one machine. It is a task of the machine's agent.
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

// poll runs the task with its secrets, and returns its result. See [agenttask.Call] for deadline and maybeSent.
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
	call := agenttask.Call{Agents: x.Agents, Store: x.Store, Machine: c.machine, Task: task, Deadline: deadline, MaybeSent: maybeSent}
	result, err := call.Follow(ctx)
	if none, ok := errors.AsType[*agenttask.NoResult](err); ok {
		return outcome{problem: none.Reason, unknown: none.MayHaveRun} // An unknown result pauses the run, which keeps its hold.
	}
	if err != nil {
		return outcomeOf(err)
	}
	return taskOutcome(result, used)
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
