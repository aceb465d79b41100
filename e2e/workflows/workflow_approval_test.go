//go:build machine

package workflows

import (
	"regexp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// reviewedWorkflow waits for approval, and then has an apply, a scale and a script step. It applies a Workflow object, so that no
// rollout starts.
const reviewedWorkflow = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: reviewed}
spec:
  parameters: [{name: word}]
  steps:
    - {name: ask, approve: {}}
    - name: install
      apply: |
        apiVersion: provisionr/v1
        kind: Workflow
        metadata: {name: installed}
        spec: {steps: [{name: rest, wait: {for: 1s}}]}
    - {name: keep, scale: {pool: app, size: "2"}}
    - name: mark
      machines:
        pool: app
        nonDisruptive: true
        steps: [{script: 'echo "$PARAM_word" $(id -un) >/run/reviewed'}]
`

// checkReviewedPlan checks that a dry run and the request for approval both show what the run will do, and that the approved run does
// it.
func checkReviewedPlan(t *testing.T, d *harness.Cluster) {
	d.CLI("apply", "-f", d.WriteFile("reviewed.yaml", reviewedWorkflow), "--yes")
	dry := d.CLI("workflow", "run", "reviewed", "-p", "word=hello", "--dry-run")
	d.CLI("workflow", "run", "reviewed", "-p", "word=hello", "--detach")
	d.WaitForRunOutput("reviewed-1", "for approval")
	shown := d.CLI("workflow", "show", "reviewed-1")
	for _, want := range []string{"+ workflow installed", "step mark, as root", "app-1, app-2", `| echo "$PARAM_word"`, "PARAM_word=hello"} {
		if !strings.Contains(dry, want) || !strings.Contains(shown, want) {
			t.Fatalf("want %q in both:\n%s\n%s", want, dry, shown)
		}
	}
	fingerprint := regexp.MustCompile(`plan fingerprint: (\w+)`).FindStringSubmatch(shown)[1]
	d.CLI("workflow", "approve", "reviewed-1", "--yes", "--plan", fingerprint)
	d.WaitForRunOutput("reviewed-1", "run reviewed-1 succeeded")
	expectAppsPrint(d, "cat /run/reviewed", "hello root", "hello root")
}
