//go:build machine

package workflows

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// stoppingWorkflow fails if the agent starts nginx during the step, or if nginx is stopped on both machines at once.
const stoppingWorkflow = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: stopping}
spec:
  steps:
    - name: work
      machines:
        pool: app
        steps:
          - run: [systemctl, stop, nginx]
          - wait: {for: 10s}
          - script: |
              test "$(systemctl is-active nginx)" = inactive
              curl -fsS app-1.provisionr.internal || curl -fsS app-2.provisionr.internal
          - run: [systemctl, start, nginx]
`

// TestStepWithoutWavesKeepsThePoolServing runs a step that stops the service of the starter pool, with default settings.
//
//test:run release
func TestStepWithoutWavesKeepsThePoolServing(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.ApplyAndWait(harness.ExampleManifest(t, "starter"))
	d.CLI("apply", "-f", d.WriteManifest(stoppingWorkflow), "--yes")
	d.ExpectOutput("it takes turns", "workflow", "run", "stopping", "--dry-run")
	t.Log(d.CLI("workflow", "run", "stopping"))
}
