//go:build machine

package workflows

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// checkHolds checks that the agent does not repair a machine while a workflow run or an operator has put it on hold, and repairs it
// once the hold ends. /opt/use is a file that the pool's manifest manages.
func checkHolds(t *testing.T, d *harness.Cluster) {
	// The workflow puts app-1 on hold while it runs. The managed file must exist once the run has ended.
	d.CLI("apply", "-f", d.WriteManifest(harness.ColdCopyWorkflow), "--yes")
	d.CLI("workflow", "run", "cold-copy")
	d.CLI("exec", "app-1", "--", "test", "-e", "/opt/use")

	// During an operator's hold, the deleted file is reported but not restored.
	d.RunLine(t, t.TempDir(), doctest.Line(t, "how-to/pools/hold.md: machine hold", "db-1", "app-1"))
	d.CLI("exec", "app-1", "--", "rm", "/opt/use")
	d.Eventually("app-1 is degraded and held", time.Minute, func() error {
		if out := d.CLI("get", "machines"); !strings.Contains(out, "degraded") || !strings.Contains(out, "held by admin") {
			return errors.New(out)
		}
		return nil
	})
	d.CLI("exec", "app-1", "--", "test", "!", "-e", "/opt/use")
	// After the release, the file is restored. The troubleshooting page's related commands must work too.
	d.CLI(doctest.Args(t, "how-to/pools/hold.md: machine release", "db-1", "app-1")...)
	d.CLI(doctest.Args(t, "how-to/troubleshooting.md: machine release", "web-2", "app-2")...) // Releasing a machine that is not held succeeds.
	d.CLI(doctest.Args(t, "how-to/troubleshooting.md: workflow logs", "RUN", "cold-copy-1")...)
	d.CLI(doctest.Args(t, "how-to/troubleshooting.md: workflow triggers")...)
	d.CLI(doctest.Args(t, "how-to/troubleshooting.md: audit trail --method")...)
	d.CLI("rollout", "status", "app", "--wait")
	d.CLI("exec", "app-1", "--", "test", "-e", "/opt/use")
	if events := d.CLI("events"); !strings.Contains(events, "DownForMaintenance") {
		t.Errorf("the events lack DownForMaintenance:\n%s", events)
	}
}
