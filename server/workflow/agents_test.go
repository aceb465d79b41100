package workflow

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text/mask"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// fakeAgents is a fake of the machines' agents, embedded in the test environment. A command takes two seconds, or as long as "sleep
// DURATION" says, and prints its arguments with environment variables expanded and secrets masked. Each collected file has 1 MiB. The
// `last` command succeeds on web-1.
type fakeAgents struct {
	tasks []*task
	// failing lists the commands that exit with 3, as "SLOT COMMAND".
	failing []string
	// askError replaces the answers about tasks if it is set. The requests still arrive.
	askError error
	// prints overrides the results of commands, by program name. savedLogs has an entry "ID OUTPUT" for each log that was saved.
	prints    map[string]*agentv1.TaskResult
	savedLogs []string
}

type task struct {
	id, machine string
	// command is "SLOT COMMAND".
	command    string
	start, end time.Time
	hadTurn    bool
	result     *agentv1.TaskResult
}

func (w *testEnv) failCommands(commands ...string) { w.locked(func() { w.failing = commands }) }

func (w *testEnv) commands() (all []string) {
	w.locked(func() {
		for _, t := range w.tasks {
			all = append(all, t.command)
		}
	})
	return all
}

// killAgent simulates a crash of a machine's agent, which loses the results of its running commands. The agent reconnects within a
// second.
func (w *testEnv) killAgent(slot string) {
	w.locked(func() {
		for _, t := range w.tasks {
			if t.machine == w.machineID(slot) && time.Now().Before(t.end) {
				t.end, t.result = time.Now(), &agentv1.TaskResult{State: "unknown", Error: "the agent restarted"}
			}
		}
	})
	w.Connect(w.machineID(slot), false)
}

func (w *testEnv) Verify(ctx context.Context, id string) error {
	if !times.Sleep(ctx, w.Tick+time.Millisecond) || !w.HasSession(id) { // Agents report once a tick.
		return errs.New(errs.Unavailable, "no session")
	}
	return nil
}

func (w *testEnv) Ask(ctx context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	switch {
	case ctx.Err() != nil || !w.HasSession(id):
		return nil, errs.New(errs.Unavailable, "no session")
	case len(ask.GetExamine().GetLast()) > 0:
		w.mu.Lock()
		defer w.mu.Unlock()
		if id == w.ignoresLast {
			return nil, errs.New(errs.Unavailable, "no answer")
		}
		return &agentv1.Answer{Kind: &agentv1.Answer_Examination{Examination: &agentv1.Examination{Last: id == w.machineID("web-1")}}}, nil
	case ask.GetTask() == nil:
		return w.World.Ask(ctx, id, ask)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return &agentv1.Answer{Kind: &agentv1.Answer_Task{Task: w.handleTask(id, ask.GetTask())}}, w.askError
}

// handleTask starts, polls or cancels a task. Like a real agent, it deduplicates by task ID.
func (w *testEnv) handleTask(machine string, request *agentv1.Task) *agentv1.TaskResult {
	killed := &agentv1.TaskResult{State: "ended", Error: "killed"}
	i := slices.IndexFunc(w.tasks, func(t *task) bool { return t.id == request.GetId() && t.machine == machine })
	switch {
	case i < 0 && request.GetCancel():
		return killed
	case i < 0:
		w.tasks = append(w.tasks, w.newTask(machine, request))
	case !time.Now().Before(w.tasks[i].end):
		return w.tasks[i].result
	case request.GetCancel():
		w.tasks[i].end, w.tasks[i].result = time.Now(), killed
		return killed
	}
	return &agentv1.TaskResult{State: "running"}
}

func (w *testEnv) newTask(machine string, request *agentv1.Task) *task {
	m, args := w.Read().Machine(machine), strings.Join(request.GetCommand()[1:], " ")
	takes, err := time.ParseDuration(args)
	if err != nil {
		takes = 2 * time.Second
	}
	masks := mask.Set{}
	for variable, name := range request.GetSecrets() {
		masks.Add(name, request.GetEnvironment()[variable])
	}
	for _, m := range request.GetMasks() {
		masks[string(m.GetText())] = m.GetLabel()
	}
	output := masks.Replace(os.Expand(args, func(name string) string { return request.GetEnvironment()[name] }))
	t := &task{
		id: request.GetId(), machine: machine, command: m.GetSpec().GetSlot() + " " + strings.Join(request.GetCommand(), " "),
		start: time.Now(), end: time.Now().Add(takes), hadTurn: m.GetStatus().GetTurn() != nil,
		result: &agentv1.TaskResult{State: "ended", Printed: uint64(len(output)), Output: []byte(output), Stdout: []byte(output)},
	}
	if result := w.prints[request.GetCommand()[0]]; result != nil {
		t.result = result
	}
	if slices.Contains(w.failing, t.command) {
		t.result.Exit = 3
	}
	for _, path := range request.GetCollect() {
		t.result.Files = append(t.result.Files, &agentv1.TaskFile{Path: path, Data: make([]byte, 1<<20)})
	}
	return t
}

// wantOneAtATime checks that no two commands overlapped, and that each ran during its machine's turn (the pool's permission to
// interrupt that machine).
func (w *testEnv) wantOneAtATime() {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, t := range w.tasks {
		if !t.hadTurn {
			w.t.Errorf("%s ran without a turn", t.command)
		}
		if i > 0 && t.start.Before(w.tasks[i-1].end) {
			w.t.Errorf("%s overlapped with %s", t.command, w.tasks[i-1].command)
		}
	}
}

// Keep is the fake of [Logs.Keep]. It records a finished command's output in savedLogs.
func (w *testEnv) Keep(_ context.Context, _, id string, result *agentv1.TaskResult) {
	w.locked(func() { w.savedLogs = append(w.savedLogs, id+" "+string(result.GetOutput())) })
}
