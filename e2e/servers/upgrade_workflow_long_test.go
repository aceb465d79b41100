//go:build machine

package servers

import (
	"errors"
	"strings"
	"time"
)

// acrossUpgrade is a workflow that waits for approval between two steps. The second step uses the output of the first.
const acrossUpgrade = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: across}
spec:
  steps:
    - {name: first, machines: {names: [full-1], steps: [{script: "echo made $((6 * 7))"}]}}
    - {name: ask, approve: {}}
    - {name: second, machines: {names: [full-2], steps: [{script: "#!/bin/sh\necho \"got $OUTPUT_first\""}]}}
`

// duringWorkflowRun runs steps of the upgrade while a workflow run waits for approval. It then finishes the run, and checks that its
// output survived.
func (u *upgrade) duringWorkflowRun(step func()) {
	u.CLI("apply", "--yes", "-f", u.WriteManifest(acrossUpgrade))
	name := strings.Fields(u.CLI("workflow", "run", "across", "--detach"))[1]
	u.Eventually("the run waits", time.Minute, func() error {
		if shown := u.CLI("workflow", "show", name); !strings.Contains(shown, "workflow approve") {
			return errors.New(shown)
		}
		return nil
	})
	step()
	u.CLI("workflow", "approve", name, "--yes")
	if log := u.CLI("workflow", "logs", name, "--follow"); !strings.Contains(log, "full-1: made 42") || !strings.Contains(log, "full-2: got made 42") {
		u.T.Errorf("the run's output is lost:\n%s", log)
	}
}
