package task

import (
	"context"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/task/supervisor"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// TestMain lets the test's program serve as a supervisor, as the agent's does.
func TestMain(m *testing.M) {
	if len(os.Args) != 4 || os.Args[1] != "-root" {
		os.Exit(m.Run())
	}
	h, systemd := host.Real(os.Args[2])
	serve := func() error { return supervisor.ServeExec(context.Background(), systemd) }
	if os.Args[3] == supervisor.TaskArgument {
		serve = func() error { return Supervise(context.Background(), &h, systemd) }
	}
	if err := serve(); err != nil {
		panic(err)
	}
}

func newSupervisedTasks(t *testing.T, h host.Host) *Tasks {
	x := New(&h, supervisor.Runner{Root: h.Root}, slog.New(slog.DiscardHandler))
	t.Cleanup(x.Close)
	return x
}

// startTask starts the task a, and returns the process ID that it prints first.
func startTask(t *testing.T, x *Tasks, script string) int {
	t.Helper()
	do(t, x, &agentv1.Task{Id: "a", Command: []string{"sh", "-c", script}})
	return pidIn(t, string(readLogPart(t, x, "a", 0).GetChunks()[0].GetData()))
}

func pidIn(t *testing.T, output string) int {
	t.Helper()
	pid, err := strconv.Atoi(strings.TrimSpace(output))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

func fifo(t *testing.T) string {
	path := t.TempDir() + "/fifo"
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// orphan is a shell command whose process leaves its parent, process group and session, and prints its PID.
const orphan = `(setsid sh -c 'echo $$; exec sleep 60' &)`

// Safeguard: A cancelled command gets SIGTERM and time to clean up, and its orphaned process ends too.
func TestCancelEndsOrphansAndLetsTrapsRun(t *testing.T) {
	h, _, _ := hosttest.New(t)
	x := newSupervisedTasks(t, h)
	pid := startTask(t, x, "trap 'echo cleaned; exit' TERM; sleep 60 & "+orphan+"; wait")
	got := do(t, x, &agentv1.Task{Id: "a", Cancel: true, Wait: durationpb.New(time.Minute)})
	if !strings.HasSuffix(string(got.GetStdout()), "cleaned\n") || got.GetError() == "" || syscall.Kill(pid, 0) == nil {
		t.Errorf("got %v, want it cleaned up and process %d gone", got, pid)
	}
}

// Safeguard: A workflow's command keeps running when the agent restarts.
func TestACommandOutlivesItsAgent(t *testing.T) {
	h, _, _ := hosttest.New(t)
	first, gate := newSupervisedTasks(t, h), fifo(t)
	startTask(t, first, "echo $$; cat "+gate+"; exit 3")
	first.Close()
	second := newSupervisedTasks(t, h)
	if got := do(t, second, &agentv1.Task{Id: "a"}); got.GetState() != Running {
		t.Errorf("got %v, want it running", got)
	}
	if err := os.WriteFile(gate, []byte("later"), 0); err != nil {
		t.Fatal(err)
	}
	if got := do(t, second, shell("a", "")); got.GetExit() != 3 || !strings.HasSuffix(string(got.GetStdout()), "later") {
		t.Errorf("got %v, want its result", got)
	}
}

// Safeguard: If a command's supervisor is killed, its scope is stopped and its outcome is reported as unknown.
func TestTheScopeOfAKilledSupervisorIsStopped(t *testing.T) {
	h, _, units := hosttest.New(t)
	units.Set(scope("a"), host.Unit{Load: "loaded", Active: "active"})
	got := do(t, newSupervisedTasks(t, h), shell("a", "kill -9 $PPID"))
	if unit, err := units.Unit(t.Context(), scope("a")); err != nil || unit.Runs() || got.GetState() != Unknown {
		t.Errorf("got %v with the scope %v, %v; want unknown and stopped", got, unit, err)
	}
}

// A background process that outlives its command can keep writing to the inherited output, without blocking or getting SIGPIPE.
func TestADaemonMayKeepPrinting(t *testing.T) {
	h, _, _ := hosttest.New(t)
	gate, answer := fifo(t), fifo(t)
	if got := do(t, newSupervisedTasks(t, h),
		shell("a", "(cat "+gate+"; head -c 1000000 /dev/zero; echo $? >"+answer+") &")); got.GetState() != Ended {
		t.Fatalf("got %v, want it ended", got)
	}
	if err := os.WriteFile(gate, nil, 0); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(answer); err != nil || string(got) != "0\n" {
		t.Errorf("printing ended with %q, %v; want 0", got, err)
	}
}

func TestExecPassesInputOutputAndExit(t *testing.T) {
	var stdout, stderr strings.Builder
	c := host.Command{Path: "sh", Args: []string{"-c", "cat; echo no >&2; exit 3"}, Stdin: strings.NewReader("\xff")}
	exit, err := supervisor.Runner{Root: t.TempDir()}.Stream(t.Context(), c, &stdout, &stderr)
	if err != nil || exit != 3 || stdout.String() != "\xff" || stderr.String() != "no\n" {
		t.Errorf("got %d, %v, %q, %q; want exit code 3, the input on stdout and no on stderr", exit, err, &stdout, &stderr)
	}
}

// interrupting is a writer that cancels the command at its first output, like a user who presses Ctrl-C.
type interrupting struct {
	seen   string
	cancel context.CancelFunc
}

func (i *interrupting) Write(p []byte) (int, error) {
	i.seen += string(p)
	i.cancel()
	return len(p), nil
}

func TestAnInterruptedExecEndsOrphans(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	stdout := &interrupting{cancel: cancel}
	c := host.Command{Path: "sh", Args: []string{"-c", "sleep 60 & " + orphan + "; wait"}}
	_, err := supervisor.Runner{Root: t.TempDir()}.Stream(ctx, c, stdout, nil)
	if pid := pidIn(t, stdout.seen); err == nil || syscall.Kill(pid, 0) == nil {
		t.Errorf("got %v, want an error and process %d gone", err, pid)
	}
}
