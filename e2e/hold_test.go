//go:build machine

package e2e

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// coldCopy fails if the agent undoes the first command before the last one has looked.
const coldCopy = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: cold-copy}
spec:
  steps:
    - name: copy
      machines:
        names: [app-1]
        waves: ["1"]
        steps:
          - run: [mv, /opt/use, /opt/use.aside]
          - wait: {for: 1s}
          - run: [test, "!", -e, /opt/use]
`

// holds checks that the agent repairs nothing for as long as a run or a person holds its machine, and no longer.
func (d *dev) holds(t *testing.T) {
	d.pv("apply", "-f", d.manifest(coldCopy), "--yes")
	d.pv("workflow", "run", "cold-copy")
	d.pv("exec", "app-1", "--", "test", "-e", "/opt/use")

	d.runLine(t, t.TempDir(), doctest.Line(t, "how-to/pools/hold.md: machine hold", "db-1", "app-1"))
	d.pv("exec", "app-1", "--", "rm", "/opt/use")
	d.eventually("app-1 is degraded and held", time.Minute, func() error {
		if out := d.pv("get", "machines"); !strings.Contains(out, "degraded") || !strings.Contains(out, "held by admin") {
			return errors.New(out)
		}
		return nil
	})
	d.pv("exec", "app-1", "--", "test", "!", "-e", "/opt/use")
	d.pv(doctest.Args(t, "how-to/pools/hold.md: machine release", "db-1", "app-1")...)
	d.pv(doctest.Args(t, "how-to/troubleshooting.md: machine release", "web-2", "app-2")...) // Nobody holds it.
	d.pv(doctest.Args(t, "how-to/troubleshooting.md: workflow logs", "RUN", "cold-copy-1")...)
	d.pv(doctest.Args(t, "how-to/troubleshooting.md: workflow triggers")...)
	d.pv(doctest.Args(t, "how-to/troubleshooting.md: audit trail --method")...)
	d.pv("rollout", "status", "app", "--wait")
	d.pv("exec", "app-1", "--", "test", "-e", "/opt/use")
	if events := d.pv("events"); !strings.Contains(events, "DownForMaintenance") {
		t.Errorf("the events do not tell of the maintenance:\n%s", events)
	}
}
