package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// GetWorkflowOutput streams the chunks of output after the requested offsets. If the client follows the output, the stream breaks after
// a chunk of standard error, as if the server had died.
func (r *runs) GetWorkflowOutput(req *provisionrv1.GetWorkflowOutputRequest, stream provisionrv1.WorkflowService_GetWorkflowOutputServer) error {
	for _, p := range r.outputChunks {
		if len(p.GetData()) > 0 && p.GetOffset() <= req.GetOffsets()[p.GetLog()] {
			continue
		}
		if err := stream.Send(p); err != nil {
			return err
		}
		if p.GetStderr() && req.GetFollow() {
			return status.Error(codes.Unavailable, "the server has died")
		}
	}
	return nil
}

// serveRetriedCommand starts a fake server with the workflow run patch-1, in which make fails on web-1 and succeeds at the second
// attempt. Each attempt has its own log. The first log is awkward on purpose: it has colour codes, a UTF-8 character ("ü") that is
// split across two chunks, a progress line that is overwritten with \r, and a chunk of standard error.
func serveRetriedCommand(t *testing.T) {
	machine := &provisionrv1.MachineRun{Name: "web-1", State: "succeeded", Ended: timestamppb.Now(), Results: []*provisionrv1.CommandResult{
		{Command: "make", Log: "1", Exit: 2}, {Command: "make", Log: "2"},
	}}
	step := &provisionrv1.StepRun{Name: "build", State: "succeeded", Ended: timestamppb.Now(), Machines: []*provisionrv1.MachineRun{machine}}
	server := serveRun(t, &provisionrv1.WorkflowRun{State: "succeeded", Ended: timestamppb.Now(), Steps: []*provisionrv1.StepRun{step}})
	server.outputChunks = []*provisionrv1.WorkflowOutput{
		{Log: "1", Command: "make"},
		{Log: "1", Offset: 1, Data: []byte("\x1b[31mred\x1b[0m\tgr\xc3")},
		{Log: "1", Offset: 2, Data: []byte("\xbcn\n1%\r100%\r\n")},
		{Log: "1", Offset: 3, Data: []byte("no space\n"), Stderr: true},
		{Log: "1", Offset: 3, Ended: true},
		{Log: "2", Command: "make"},
		{Log: "2", Offset: 1, Data: []byte("done")},
		{Log: "2", Offset: 1, Ended: true},
	}
	for _, p := range server.outputChunks {
		p.Step, p.Machine = "build", "web-1"
	}
}

// `workflow logs` prefixes each line with its machine ("$" for a command, ":" for standard output, "!" for standard error), and removes
// colours and overwritten text. With --follow the fake breaks the stream, and the CLI must resume without repeating a line.
func TestOutputIsPrintedOnceAndInOrder(t *testing.T) {
	const want = "step build begins\nweb-1 $ make\nweb-1: red\tgrün\nweb-1: 100%\nweb-1! no space\nweb-1: exit 2\n" +
		"web-1 $ make\nweb-1: done\nweb-1 succeeded\nstep build succeeded\nrun patch-1 succeeded\n"
	serveRetriedCommand(t)
	for _, follow := range []string{"--follow=false", "--follow"} {
		if out, err := runWorkflow(t.Context(), "logs", "patch-1", follow); err != nil || out != want {
			t.Errorf("%s: %v\n%s\nwant\n%s", follow, err, out, want)
		}
	}
}

// --raw prints the bytes of standard output unchanged, including colour codes and carriage returns.
func TestRawOutputIsExact(t *testing.T) {
	serveRetriedCommand(t)
	out, err := runWorkflow(t.Context(), "logs", "patch-1", "--machine", "web-1", "--raw")
	if want := "\x1b[31mred\x1b[0m\tgrün\n1%\r100%\r\ndone"; err != nil || out != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}

// A run of release 0.2.0 has its output in its record.
func TestOutputThatIsStoredInTheRun(t *testing.T) {
	machine := &provisionrv1.MachineRun{Name: "web-1", Results: []*provisionrv1.CommandResult{{Command: "make", Output: "done\n"}}}
	serveRun(t, &provisionrv1.WorkflowRun{State: "running", Steps: []*provisionrv1.StepRun{{Name: "a", Machines: []*provisionrv1.MachineRun{machine}}}})
	out, err := runWorkflow(t.Context(), "logs", "patch-1")
	if want := "step a begins\nweb-1 $ make\nweb-1: done\nrun patch-1 is running\n"; err != nil || out != want {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}
}

// On a run with 200 machines, identical status lines are merged ("folded") into one line with a range of names, but the output of
// commands is still shown. --follow, --full and `workflow logs` do not merge lines.
func TestARunOnManyMachinesFoldsAllButTheirOutput(t *testing.T) {
	step := &provisionrv1.StepRun{Name: "build", State: "failed", Ended: timestamppb.Now()}
	var chunks []*provisionrv1.WorkflowOutput
	for i := range 200 {
		name := fmt.Sprint("big-", i+1)
		step.Machines = append(step.Machines, &provisionrv1.MachineRun{
			Name: name, State: "succeeded", Ended: step.Ended, Results: []*provisionrv1.CommandResult{{Command: "make", Log: name}},
		})
		chunks = append(chunks, &provisionrv1.WorkflowOutput{Step: "build", Machine: name, Log: name, Command: "make", Ended: true})
	}
	// Only big-7 fails and has output.
	step.Machines[6].State = "failed"
	chunks[6].Data, chunks[6].Offset = []byte("no space\n"), 9
	serveRun(t, &provisionrv1.WorkflowRun{State: "failed", Ended: step.Ended, Steps: []*provisionrv1.StepRun{step}}).outputChunks = chunks
	out, _ := runWorkflow(t.Context(), "run", "patch")
	for _, want := range []string{"big-1 $ make", "big-7: no space", "big-7 failed", "also big-[2-200] $ make", "also big-[2-6,8-200] succeeded"} {
		if !strings.Contains(out, "\n"+want+"\n") || strings.Count(out, "\n") > 12 {
			t.Errorf("want a short log with %q, got\n%s", want, out)
		}
	}
	for _, line := range []string{"run patch --follow", "run patch --full", "logs patch-1"} {
		if out, _ := runWorkflow(t.Context(), strings.Fields(line)...); strings.Count(out, " $ make\n") != 200 {
			t.Errorf("%s did not print the command for each of the 200 machines:\n%s", line, out)
		}
	}
}
