//go:build machine

package e2e

import (
	"regexp"
	"strings"
	"testing"
)

// reviewed applies a workflow, which starts no rollout, and then runs a script.
const reviewed = `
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
        steps: [{script: 'echo "$PARAM_word" $(id -un) >/run/reviewed'}]
`

// reviewedPlan checks that what an approver reads is what runs.
func (d *dev) reviewedPlan(t *testing.T) {
	d.pv("apply", "-f", d.write("reviewed.yaml", reviewed), "--yes")
	dry := d.pv("workflow", "run", "reviewed", "-p", "word=hello", "--dry-run")
	d.pv("workflow", "run", "reviewed", "-p", "word=hello", "--detach")
	d.runShows("reviewed-1", "for approval")
	shown := d.pv("workflow", "show", "reviewed-1")
	for _, want := range []string{"+ workflow installed", "step mark, as root", "app-1, app-2", `| echo "$PARAM_word"`, "PARAM_word=hello"} {
		if !strings.Contains(dry, want) || !strings.Contains(shown, want) {
			t.Fatalf("want %q in both:\n%s\n%s", want, dry, shown)
		}
	}
	fingerprint := regexp.MustCompile(`plan fingerprint: (\w+)`).FindStringSubmatch(shown)[1]
	d.pv("workflow", "approve", "reviewed-1", "--yes", "--plan", fingerprint)
	d.runShows("reviewed-1", "run reviewed-1 succeeded")
	d.appsPrint("cat /run/reviewed", "hello root", "hello root")
}
