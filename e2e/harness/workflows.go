//go:build machine

package harness

import (
	"errors"
	"strings"
	"time"
)

// ColdCopyWorkflow moves a managed file aside on app-1, and fails if the agent restores the file while the run is in progress.
const ColdCopyWorkflow = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: cold-copy}
spec:
  steps:
    - name: copy
      machines:
        names: [app-1]
        steps:
          - run: [mv, /opt/use, /opt/use.aside]
          - wait: {for: 1s}
          - run: [test, "!", -e, /opt/use]
`

// WaitForRunOutput waits until `workflow show` prints want for a run. The test ends if the run fails.
func (c *Cluster) WaitForRunOutput(run, want string) {
	c.T.Helper()
	c.Eventually(run+" shows "+want, 3*time.Minute, func() error {
		out := c.CLI("workflow", "show", run)
		if strings.HasPrefix(out, "run "+run+" failed") {
			c.T.Fatal(c.CLI("workflow", "logs", run))
		}
		if !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// ApproveAndFinish approves a workflow run, waits until it has succeeded, and returns its log.
func (c *Cluster) ApproveAndFinish(run string) string {
	c.T.Helper()
	c.CLI("workflow", "approve", run, "--yes")
	return c.CLI("workflow", "logs", run, "--follow")
}
