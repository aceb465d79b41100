package runlog

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/tasklog"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// task is the ID of the fixture's command, and of its log.
const task = "r-1.0.1.m-1.0.1"

// fixture is a server, in virtual time, at which the run flow-1 has begun the command make on web-1.
type fixture struct {
	*Logs
	t     *testing.T
	store *state.Store
	run   *provisionrv1.WorkflowRun
	// agent and other are the logs of the machine and of another server.
	agent, other Copies

	mu sync.Mutex
	// hangs keeps the agent from answering. open and mostOpen count its concurrent requests.
	hangs          bool
	open, mostOpen int
}

func withFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fixture{t: t, store: state.New(), agent: Copies(t.TempDir()), other: Copies(t.TempDir())}
		s.Logs = New(Config{Copies: Copies(t.TempDir()), State: s.store, Fleet: s, Logger: slog.New(slog.DiscardHandler)})
		work := &provisionrv1.MachineWork{Steps: []*provisionrv1.MachineStep{{Run: []string{"make"}}}}
		s.run = &provisionrv1.WorkflowRun{
			Metadata: &provisionrv1.Metadata{Name: "flow-1", Uid: "r-1"}, Workflow: "flow", Started: timestamppb.Now(),
			Spec: &provisionrv1.WorkflowSpec{Steps: []*provisionrv1.WorkflowStep{{Name: "build", Machines: work}}},
			Steps: []*provisionrv1.StepRun{{Name: "build", Attempt: 1, Machines: []*provisionrv1.MachineRun{
				{Id: "m-1", Name: "web-1", State: runstate.Running, Attempt: 1},
			}}},
		}
		s.put(s.run)
		s.setMachine(provisionrv1.Phase_PHASE_READY)
		go s.Run(t.Context())
		test(s)
		time.Sleep(copyTimeout) // Long polls outlive their followers.
	})
}

func (s *fixture) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *fixture) put(row proto.Message) {
	tx := s.store.Begin()
	tx.Put(row)
	s.must(tx.Commit())
	s.store.Publish()
}

func (s *fixture) setMachine(phase provisionrv1.Phase) {
	s.put(&provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: "m-1"}, Spec: &provisionrv1.MachineSpec{Pool: "web", Slot: "web-1"},
		Status: &provisionrv1.MachineStatus{Phase: phase},
	})
}

// print appends output to the command's log on the machine.
func (s *fixture) print(chunks ...*agentv1.OutputChunk) {
	f, err := os.OpenFile(filepath.Join(string(s.agent), task), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	s.must(err)
	defer f.Close()
	for _, c := range chunks {
		s.must(tasklog.Append(f, c))
	}
}

func stdoutChunk(text string) *agentv1.OutputChunk { return &agentv1.OutputChunk{Data: []byte(text)} }

// end ends the command and the run as the leader does.
func (s *fixture) end(result *agentv1.TaskResult) {
	s.print(&agentv1.OutputChunk{End: true})
	s.Keep(s.t.Context(), "m-1", task, result)
	s.record(&provisionrv1.CommandResult{Command: "make", Log: task, Printed: max(1, result.GetPrinted()), Ended: timestamppb.Now()})
}

// record stores the command's result and marks the run as ended, without copying the log.
func (s *fixture) record(result *provisionrv1.CommandResult) {
	s.run = proto.CloneOf(s.run)
	step := s.run.Steps[0]
	s.run.Ended, step.State = timestamppb.Now(), runstate.Succeeded
	step.Machines[0].State, step.Machines[0].Results = runstate.Succeeded, []*provisionrv1.CommandResult{result}
	s.put(s.run)
}

var resultWithLog = &agentv1.TaskResult{State: "ended", Printed: 100, Output: []byte("the end")}

func (s *fixture) Ask(ctx context.Context, _ string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	s.mu.Lock()
	s.open++
	s.mostOpen = max(s.mostOpen, s.open)
	hangs := s.hangs
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.open--
	}()
	for end := time.Now().Add(ask.GetReadOutput().GetWait().AsDuration()); times.Sleep(ctx, 10*time.Millisecond); {
		part, err := s.agent.Read(ask.GetReadOutput())
		if !hangs && (len(part.GetChunks()) > 0 || time.Now().After(end)) {
			return &agentv1.Answer{Kind: &agentv1.Answer_Output{Output: part}}, err
		}
	}
	return nil, errs.New(errs.Timeout, "no answer")
}

func (s *fixture) ReadCopy(_ context.Context, req *agentv1.ReadOutput) (*agentv1.OutputPart, error) {
	return s.other.Read(req)
}

// transcript records a stream as text. For example, "$make a!b[why]." is the command make, "a" on standard output, "b" on standard
// error, a notice about missing output, and the end of the command.
type transcript struct {
	mu     sync.Mutex
	text   string
	offset uint64
}

func (s *fixture) stream(req *provisionrv1.GetWorkflowOutputRequest, to *transcript) {
	req.Name = "flow-1"
	err := s.Stream(s.t.Context(), s.store.Read().Run("flow-1"), req, func(p *provisionrv1.WorkflowOutput) error {
		to.mu.Lock()
		defer to.mu.Unlock()
		for _, part := range []struct {
			there bool
			text  string
		}{
			{p.Command != "", "$" + p.Command + " "}, {p.Missing != "", "[" + p.Missing + "]"}, {p.Stderr, "!"}, {true, string(p.Data)}, {p.Ended, "."},
		} {
			if part.there {
				to.text += part.text
			}
		}
		to.offset = p.Offset
		return nil
	})
	if err != nil {
		s.t.Error(err)
	}
}

func (s *fixture) wantTranscript(got *transcript, want string) {
	s.t.Helper()
	got.mu.Lock()
	defer got.mu.Unlock()
	if got.text != want {
		s.t.Errorf("got %.300q, want %.300q", got.text, want)
	}
}

func (s *fixture) wantStream(req *provisionrv1.GetWorkflowOutputRequest, want string) *transcript {
	s.t.Helper()
	got := &transcript{}
	s.stream(cmp.Or(req, &provisionrv1.GetWorkflowOutputRequest{}), got)
	s.wantTranscript(got, want)
	return got
}

func TestManyFollowersGetOutputPromptlyWithFewAgentRequests(t *testing.T) {
	withFixture(t, func(s *fixture) {
		followers := make([]transcript, 20)
		for i := range followers {
			go s.stream(&provisionrv1.GetWorkflowOutputRequest{Follow: true}, &followers[i])
		}
		time.Sleep(time.Minute)
		s.print(stdoutChunk("a"), &agentv1.OutputChunk{Data: []byte("b"), Stderr: true})
		time.Sleep(900 * time.Millisecond)
		for i := range followers {
			s.wantTranscript(&followers[i], "$make a!b")
		}
		s.print(stdoutChunk("c"))
		s.end(resultWithLog)
		time.Sleep(900 * time.Millisecond)
		s.wantTranscript(&followers[0], "$make a!bc.")
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.mostOpen > maxPolls+1 {
			t.Errorf("the agent had %d requests at a time, want at most %d", s.mostOpen, maxPolls+1)
		}
	})
}

// Safeguard: A command's output outlives its machine, and reading resumes in another server's copy.
func TestOutputOutlivesItsMachineAndResumesInAnotherServersCopy(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.print(stdoutChunk("first"))
		offset := s.wantStream(nil, "$make first").offset
		large := strings.Repeat("x", tasklog.MaxChunk)
		for range 20 {
			s.print(stdoutChunk(large))
		}
		s.end(resultWithLog)
		// Delete the machine, and move the only copy to the other server. The stream resumes after "first", and ignores the unknown log
		// ID.
		s.setMachine(provisionrv1.Phase_PHASE_GONE)
		s.must(os.Rename(filepath.Join(string(s.config.Copies), task), filepath.Join(string(s.other), task)))
		offsets := map[string]uint64{task: offset, "../other": 1}
		s.wantStream(&provisionrv1.GetWorkflowOutputRequest{Offsets: offsets}, "$make "+strings.Repeat(large, 20)+".")
	})
}

// The last 8 bytes begin within "three", so the stream drops that partial line.
func TestATailBeginsWithALine(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.print(stdoutChunk("one\n"), stdoutChunk("two\nthree\nfour\n"))
		s.wantStream(&provisionrv1.GetWorkflowOutputRequest{Tail: 8}, "$make [earlier output is not shown]four\n")
	})
}

func TestFailedCopySavesTheTailAndDoesNotBlockTheRun(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.hangs = true
		began := time.Now()
		if s.end(resultWithLog); time.Since(began) > keepWithin {
			t.Errorf("the run waited for %s, want at most %s", time.Since(began), keepWithin)
		}
		time.Sleep(copyTimeout)
		s.wantStream(nil, "$make [only the end of the output could be copied from the machine]the end.")
	})
}

func TestLostOutputIsExplained(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.record(&provisionrv1.CommandResult{Command: "make", Log: task, Printed: 1})
		s.setMachine(provisionrv1.Phase_PHASE_GONE)
		s.wantStream(nil, "$make [no copy of the output was found (each server keeps 30 days and 1 GiB), and the machine no longer exists].")
	})
}

func TestOlderRunsKeepTheirOutput(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.record(&provisionrv1.CommandResult{Command: "make", Output: "stored"})
		s.wantStream(nil, "$make stored.")
	})
}

func TestFillRestoresTheOutputOfResultsAndSteps(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.print(&agentv1.OutputChunk{Data: []byte("warning\n"), Stderr: true}, stdoutChunk("gr\xfcn\n"))
		s.end(resultWithLog)
		run := proto.CloneOf(s.run)
		s.Fill(s.t.Context(), run)
		if step := run.Steps[0]; step.Output != "gr\uFFFDn" || step.Machines[0].Results[0].Output != "warning\ngr?n\n" {
			t.Errorf("got %v, want standard output in the step and both streams in the result", step)
		}
	})
}

// Safeguard: Copies of output take only a limited part of a server's disk.
func TestPruning(t *testing.T) {
	// A log's ID begins with its run. The first pruning deletes the expired log and the log of the deleted run. The second has room for
	// only two files, and deletes the oldest.
	copies := Copies(t.TempDir())
	for id, age := range map[string]time.Duration{"kept.1": 0, "kept.2": time.Hour, "kept.3": 2 * time.Hour, "deleted.1": 0, "old.1": maxAge} {
		_, err := copies.write(id, func(io.Writer) error { return nil })
		if err := cmp.Or(err, os.Chtimes(filepath.Join(string(copies), id), time.Time{}, time.Now().Add(-age))); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		room int64
		want string
	}{{maxBytes, "[- kept.1 - kept.2 - kept.3]"}, {2 * minFile, "[- kept.1 - kept.2]"}} {
		err := copies.prune(func(uid string) bool { return uid != "deleted" }, step.room)
		if left, _ := os.ReadDir(string(copies)); err != nil || fmt.Sprint(left) != step.want {
			t.Errorf("got %v, %v; want %s", left, err, step.want)
		}
	}
}

// Safeguard: A request for a copy of output is refused if its task ID is empty or a path.
func TestAnIDNamesNoOtherFile(t *testing.T) {
	for _, id := range []string{"", "..", "../identity", "/etc/hosts", "a/b"} {
		if _, err := Copies(t.TempDir()).Read(&agentv1.ReadOutput{Task: id}); !errs.Is(err, errs.Invalid) {
			t.Errorf("%q: got %v, want a refusal", id, err)
		}
	}
}
