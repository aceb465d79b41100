package task

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func newTasks(t *testing.T, root string) *Tasks {
	t.Helper()
	x := New(&host.Host{Root: root}, host.Processes{}, slog.New(slog.DiscardHandler))
	t.Cleanup(x.Close)
	return x
}

func shell(id, script string) *agentv1.Task {
	return &agentv1.Task{Id: id, Command: []string{"sh", "-c", script}, Wait: durationpb.New(time.Minute)}
}

// A task runs once, even if it is requested again after the agent has restarted.
func TestTaskRunsOnce(t *testing.T) {
	root := t.TempDir()
	counter := filepath.Join(root, "count")
	task := shell("run-1.restart.1", "echo x >> "+counter+"; echo $WHO; echo no; exit 3")
	task.Environment = map[string]string{"WHO": "me"}
	for range 3 {
		got, err := newTasks(t, root).Do(t.Context(), task)
		if err != nil || got.GetState() != Ended || got.GetExit() != 3 || string(got.GetOutput()) != "me\nno\n" {
			t.Fatalf("got %v, %v; want the output and exit code 3", got, err)
		}
	}
	if ran, err := os.ReadFile(counter); err != nil || string(ran) != "x\n" {
		t.Errorf("it ran %d times: %v", strings.Count(string(ran), "x"), err)
	}
}

// Without a supervisor, a command that was running when the agent stopped is not run again, and its result is unknown.
func TestResultIsUnknownAfterARestart(t *testing.T) {
	root := t.TempDir()
	first := newTasks(t, root)
	task := shell("a", "sleep 60")
	task.Wait = nil
	if got, err := first.Do(t.Context(), task); err != nil || got.GetState() != Running {
		t.Fatalf("got %v, %v; want it running", got, err)
	}
	first.Close()
	if got, err := newTasks(t, root).Do(t.Context(), task); err != nil || got.GetState() != Unknown {
		t.Errorf("got %v, %v; want the state unknown", got, err)
	}
}

// Cancelling ends a task with an error, whether it is running (a) or has not started (b).
func TestCancel(t *testing.T) {
	x := newTasks(t, t.TempDir())
	task := shell("a", "sleep 60")
	task.Wait = nil
	if _, err := x.Do(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b"} {
		got, err := x.Do(t.Context(), &agentv1.Task{Id: id, Cancel: true, Wait: durationpb.New(time.Minute)})
		if err != nil || got.GetState() != Ended || got.GetError() == "" {
			t.Errorf("%s: got %v, %v; want it ended with an error", id, got, err)
		}
	}
}

// Collecting reports a missing file as an error, and keeps only the end of a large file.
func TestCollect(t *testing.T) {
	root := t.TempDir()
	if err := os.WriteFile(filepath.Join(root, "log"), []byte(strings.Repeat("a", maxCollected)+"end"), 0o600); err != nil {
		t.Fatal(err)
	}
	task := shell("a", "true")
	task.Collect = []string{"/none", "/log"}
	got, err := newTasks(t, root).Do(t.Context(), task)
	if err != nil || len(got.GetFiles()) != 2 || got.GetFiles()[0].GetError() == "" {
		t.Fatalf("got %v, %v; want two files, the first with an error", got, err)
	}
	if f := got.GetFiles()[1]; len(f.GetData()) != maxCollected || !strings.HasSuffix(string(f.GetData()), "end") || f.GetSize() != maxCollected+3 {
		t.Errorf("got %d of %d bytes, want all but the first 3", len(f.GetData()), f.GetSize())
	}
}

func TestCollectStaysOnASimulatedMachine(t *testing.T) {
	server := t.TempDir()
	x := newTasks(t, server+"/machine")
	task := shell("a", "cd "+server+"; echo key >key; ln -s "+server+"/key machine/link")
	task.Collect = []string{"/../key", "/link"}
	if err := os.Mkdir(x.host.Root, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, f := range do(t, x, task).GetFiles() {
		if f.GetError() == "" {
			t.Errorf("%s gives %q, want an error because it is outside the machine's directory", f.GetPath(), f.GetData())
		}
	}
}

func TestCancellationOvertakesTheStart(t *testing.T) {
	x := newTasks(t, t.TempDir())
	if _, err := x.Do(t.Context(), &agentv1.Task{Id: "a", Cancel: true}); err != nil {
		t.Fatal(err)
	}
	if got, err := x.Do(t.Context(), shell("a", "echo ran")); err != nil || len(got.GetOutput()) > 0 {
		t.Errorf("got %v, %v; want the command not to run", got, err)
	}
}

func TestCollectDoesNotBlockOnAPipe(t *testing.T) {
	root := t.TempDir()
	if err := syscall.Mkfifo(filepath.Join(root, "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := newTasks(t, root).collect([]string{"/pipe"}); got[0].GetError() != "not a regular file" {
		t.Errorf("got %v, want an error that it is not a regular file", got)
	}
}

func TestStoredResultsAreBounded(t *testing.T) {
	root := t.TempDir()
	x := newTasks(t, root)
	for _, id := range []string{"old", "new"} {
		if _, err := x.Do(t.Context(), shell(id, "true")); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(filepath.Join(root, Dir, id), maxKeptBytes+1); err != nil {
			t.Fatal(err)
		}
	}
	if left, err := os.ReadDir(filepath.Join(root, Dir)); err != nil || len(left) != 1 {
		t.Errorf("left %v, %v; want only the new result", left, err)
	}
}
