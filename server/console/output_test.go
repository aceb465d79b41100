package console

import (
	"io"
	"net/http"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// outputStream is a fake stream of a workflow run's output.
type outputStream struct {
	eventStream
	pieces []*provisionrv1.WorkflowOutput
}

func (s *outputStream) RecvMsg(m any) error {
	if len(s.pieces) == 0 {
		return io.EOF
	}
	proto.Merge(m.(proto.Message), s.pieces[0])
	s.pieces = s.pieces[1:]
	return nil
}

// The output contains a terminal code, HTML markup, and a UTF-8 character that is split across two messages. The page must show it as
// escaped text, and the download must have the original bytes.
func TestOutputIsTextOnThePageAndExactInTheDownload(t *testing.T) {
	f := newFixture(t)
	f.output = []*provisionrv1.WorkflowOutput{{Command: "make"}, {Data: []byte("\x1b[1m<evil>gr\xc3")}, {Data: []byte("\xbcn")}, {Ended: true}}
	for _, p := range f.output {
		p.Step, p.Machine = "build", "web-1"
	}
	f.intercept = func(_, resp any) error {
		if run, ok := resp.(*provisionrv1.WorkflowRun); ok {
			run.Steps = []*provisionrv1.StepRun{{Name: "build", Machines: []*provisionrv1.MachineRun{{Name: "web-1"}}}}
		}
		return nil
	}
	expectPage(t, f.send("GET", "/runs/a"), http.StatusOK, `>&lt;evil&gt;gr</span><span class="stdout">ün<`)
	expectPage(t, f.send("GET", "/runs/a/output.jsonl"), http.StatusOK, `"text":"ün"`)
	expectPage(t, f.send("GET", "/runs/a/output.txt"), http.StatusOK, "web-1 $ make\n\x1b[1m<evil>grün")
}
