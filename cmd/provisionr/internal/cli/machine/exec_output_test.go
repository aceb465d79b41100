package machine

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// report passes a machine's output to the printer, followed by its exit code if one is given.
func report(t *testing.T, p *execPrinter, machine, stdout string, code ...int32) {
	t.Helper()
	responses := []*provisionrv1.ExecResponse{{Machine: machine, Event: &provisionrv1.ExecResponse_Stdout{Stdout: []byte(stdout)}}}
	for _, c := range code {
		responses = append(responses, &provisionrv1.ExecResponse{Machine: machine, Event: &provisionrv1.ExecResponse_Exit{Exit: c}})
	}
	for _, r := range responses {
		if err := p.add(r); err != nil {
			t.Fatal(err)
		}
	}
}

// `exec` prints machines in numeric order (web-2 before web-10), whatever order their output arrives in. It prints complete lines of
// the first machine immediately, and machines that it did not expect last.
func TestExecPrintsInOrderWithoutWaitingForTheEnd(t *testing.T) {
	var out strings.Builder
	p := newExecPrinter(render.Streams{Out: &out, Err: io.Discard}, ordered, []string{"web-10", "web-2"})
	report(t, p, "new-1", "unexpected\n", 0)
	report(t, p, "web-10", "c", 0)
	report(t, p, "web-2", "a\nb")
	if out.String() != "web-2: a\n" {
		t.Errorf("while the first machine runs: output = %q, want only its first line", &out)
	}
	report(t, p, "web-2", "b\n", 0)
	if err := p.finish(); err != nil || out.String() != "web-2: a\nweb-2: bb\nweb-10: c\nnew-1: unexpected\n" {
		t.Errorf("output = %q, %v; want web-2, web-10 and then the unexpected new-1", &out, err)
	}
}

// With --group, machines with the same output and exit code share one block, the largest group first. db-1 has the majority's output,
// but gets its own block because it exits with 3.
func TestExecGroupsAThousandMachines(t *testing.T) {
	var out strings.Builder
	p := newExecPrinter(render.Streams{Out: &out, Err: io.Discard}, grouped, nil)
	for i := 1000; i > 0; i-- {
		if name := fmt.Sprint("web-", i); i == 7 || i == 999 {
			report(t, p, name, "5.10\n", 0)
		} else {
			report(t, p, name, "6.1\n", 0)
		}
	}
	report(t, p, "db-1", "6.1\n", 3)
	want := "== web-[1-6,8-998,1000] (998 machines, exit 0)\n6.1\n== web-[7,999] (2 machines, exit 0)\n5.10\n== db-1 (1 machine, exit 3)\n6.1\n"
	if err := p.finish(); err != session.Exit(3) || out.String() != want {
		t.Errorf("got %v and\n%s\nwant exit status 3 and\n%s", err, &out, want)
	}
	// db-2 was selected but never reported, so the summary lists it as not running.
	want = "1002 machines: 1000 succeeded, 1 failed with 3 (db-1), 1 not running (db-2)"
	if got := p.summary([]string{"db-1", "db-2"}); got != want {
		t.Errorf("summary = %q, want %q", got, want)
	}
}

// Grouping buffers all output. After 1 MiB more than maxBuffered, the printer must switch to printing output as it arrives.
func TestExecStreamsWhenItsBufferIsFull(t *testing.T) {
	var stderr strings.Builder
	p := newExecPrinter(render.Streams{Out: io.Discard, Err: &stderr}, grouped, nil)
	for i := range maxBuffered>>20 + 1 {
		report(t, p, fmt.Sprint("web-", i), strings.Repeat("x", 1<<20), 0)
	}
	if p.buffered != 0 || !strings.Contains(stderr.String(), "as it arrives") {
		t.Errorf("%d bytes are buffered, stderr = %q; want 0 bytes and a notice", p.buffered, &stderr)
	}
}

// Interleaved output is printed in whole lines, so that machines do not garble each other. A line longer than maxLine is printed
// without waiting for its end.
func TestExecStreamsWholeLinesOfLimitedLength(t *testing.T) {
	var out strings.Builder
	long := strings.Repeat("x", maxLine+1)
	p := newExecPrinter(render.Streams{Out: &out, Err: io.Discard}, interleaved, nil)
	report(t, p, "a", "on")
	report(t, p, "b", "two\n")
	report(t, p, "a", "e\n"+long)
	if out.String() != "b: two\na: one\na: "+long+"\n" {
		t.Errorf("output = %.100q, want the two complete lines and then the overlong line", &out)
	}
}
