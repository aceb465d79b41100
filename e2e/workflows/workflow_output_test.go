//go:build machine

package workflows

import (
	"bufio"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// printingWorkflow prints timestamps, then more output than a run's log keeps, and then invalid UTF-8 and a NUL byte. Its last step
// fails, because output with a NUL byte cannot be passed in an environment variable.
const printingWorkflow = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: printing}
spec:
  steps:
    - name: clock
      machines: {names: [app-1], nonDisruptive: true, steps: [{script: "for i in 1 2 3 4 5 6 7; do date +now=%s%N; sleep 0.3; done"}]}
    - {name: big, machines: {names: [app-1], nonDisruptive: true, steps: [{script: "seq -f %01000.0f 20000; echo image=v9"}]}}
    - name: latin
      machines: {names: [app-1], nonDisruptive: true, steps: [{script: "printf 'gr\\374n\\nimage=v8\\n\\0\\nimage=v7\\n'"}]}
    - {name: warn, machines: {names: [app-1], nonDisruptive: true, steps: [{script: "echo WARNING >&2; echo /srv/backup-17"}]}}
    - {name: images, tell: '{{ output "big.image" }} {{ output "latin.image" }}'}
    - {name: use, machines: {names: [app-1], nonDisruptive: true, steps: [{script: 'echo "[$OUTPUT_warn]"'}]}}
    - {name: usenul, machines: {names: [app-1], nonDisruptive: true, steps: [{script: 'echo "$OUTPUT_latin"'}]}}
`

// checkLiveOutput checks how a run's output is streamed, truncated, stored and passed to later steps. It also measures how long a line
// takes to reach the CLI from a machine, which shares the host's clock.
func checkLiveOutput(t *testing.T, d *harness.Cluster) {
	d.CLI("apply", "-f", d.WriteManifest(printingWorkflow), "--yes")
	cmd := exec.CommandContext(t.Context(), harness.Binary("provisionr"), "workflow", "run", "printing")
	cmd.Env = d.Env()
	stdout, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		t.Fatal("cannot start the command line", err)
	}
	var delays []time.Duration
	var log strings.Builder
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if now, ok := strings.CutPrefix(lines.Text(), "app-1: now="); ok {
			nanoseconds, _ := strconv.ParseInt(now, 10, 64)
			delays = append(delays, time.Since(time.Unix(0, nanoseconds)))
		} else if !strings.HasPrefix(lines.Text(), "app-1: 000") {
			log.WriteString(lines.Text() + "\n")
		}
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 1 || len(delays) != 7 {
		t.Fatalf("got %v and %d timestamps, want a failure and 7:\n%s", err, len(delays), &log)
	}
	for _, want := range []string{
		"bytes were not kept]", "app-1: image=v9\napp-1 succeeded\nstep big succeeded\n", "app-1! WARNING\n", "images: v9 v7\n",
		"app-1: [/srv/backup-17]\n", "the output of step latin contains a NUL byte",
	} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, &log)
		}
	}
	if got := d.CLI("workflow", "logs", "printing-1", "--step", "latin", "--machine", "app-1", "--raw"); got != "gr\xfcn\nimage=v8\n\x00\nimage=v7\n" {
		t.Errorf("--raw prints %q, want exactly the bytes that the step printed", got)
	}
	if got := d.CLI("workflow", "show", "printing-1", "-o", "json"); !strings.Contains(got, `"[/srv/backup-17]\n"`) {
		t.Errorf("the run lacks the output of its commands:\n%.2000s", got)
	}
	harness.PrintResult("workflow_output_delay", slices.Sorted(slices.Values(delays))[len(delays)/2].Seconds(), "s", 1)
}

const secretOutputWorkflow = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: passing}
spec:
  steps:
    - {name: find, machines: {names: [app-1], nonDisruptive: true, steps: [{script: "seq 10000; echo url=db://$(cat /opt/key)@db"}]}}
    - {name: ask, approve: {message: 'Use {{ output "find.url" }}?'}}
    - name: use
      machines: {pool: app, nonDisruptive: true, steps: [{script: 'echo "$OUTPUT_find" | sed -n "1p;10001p" | tee /run/passed'}]}
`

// checkOutputIsPassedOn checks that output which contains a secret reaches a later step intact, but is masked in the logs and in the
// request for approval.
func checkOutputIsPassedOn(t *testing.T, d *harness.Cluster) {
	d.CLI("apply", "-f", d.WriteManifest(secretOutputWorkflow), "--yes")
	d.CLI("workflow", "run", "passing", "--detach")
	d.WaitForRunOutput("passing-1", "for approval")
	seen := d.ApproveAndFinish("passing-1") + d.CLI("workflow", "show", "passing-1", "-o", "json") + d.FullLog()
	// Convert the file to upper case, so that the secret is not masked in the output of this check.
	expectAppsPrint(d, "tr a-z A-Z </run/passed", "1 URL=DB://SWORDFISH@DB", "1 URL=DB://SWORDFISH@DB")
	if strings.Contains(seen, "swordfish") || !strings.Contains(seen, "Use db://[secret key]@db?") {
		t.Error("the secret is not masked")
	}
}
