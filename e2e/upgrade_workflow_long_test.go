//go:build machine && long

package e2e

import (
	"errors"
	"strings"
	"time"
)

// acrossUpgrade passes an output over an approval, at which it waits while the cluster changes.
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

// aroundRun takes a step of the upgrade while a run waits for approval, and then finishes the run.
func (u *upgrade) aroundRun(step func()) {
	u.pv("apply", "--yes", "-f", u.manifest(acrossUpgrade))
	name := strings.Fields(u.pv("workflow", "run", "across", "--detach"))[1]
	u.eventually("the run waits", time.Minute, func() error {
		if shown := u.pv("workflow", "show", name); !strings.Contains(shown, "workflow approve") {
			return errors.New(shown)
		}
		return nil
	})
	step()
	u.pv("workflow", "approve", name, "--yes")
	if log := u.pv("workflow", "logs", name, "--follow"); !strings.Contains(log, "full-1: made 42") || !strings.Contains(log, "full-2: got made 42") {
		u.t.Errorf("the run's output is lost:\n%s", log)
	}
}

// holdWithOldAgent runs a step that needs a hold on a machine with an old agent. One of 0.2.0 knows none, and is upgraded first.
func (u *upgrade) holdWithOldAgent() {
	u.pv("apply", "--yes", "-f", u.manifest(strings.NewReplacer("app-1", "full-3", "/opt/use", "/etc/full/link").Replace(coldCopy)))
	if out := u.pv("workflow", "run", "cold-copy", "--follow"); strings.Contains(out, "warning") {
		u.t.Errorf("the run was not held:\n%s", out)
	}
}
