//go:build machine

package workflows

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// processesWorkflow has three scripts. The first leaves a daemon running, and the second restarts the agent. The third times out, after
// starting children that have switched to another user, session or systemd scope.
const processesWorkflow = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: processes}
spec:
  steps:
    - name: run
      machines:
        pool: app
        nonDisruptive: true
        steps:
          - script: |
              #!/bin/bash
              [[ $- == *e* ]] || exit 9
              nohup sh -c 'echo $$ >/run/daemon; while echo tick; do sleep 0.1; done' &
          - script: systemctl restart provisionr-agent
          - script: |
              trap 'touch /run/trapped' TERM
              (setsid systemd-run --scope sleep 301 &)
              su nobody -s /bin/sh -c 'sleep 301' &
              wait
            timeout: 4s
`

// checkCommandProcesses checks that a script which times out gets SIGTERM and loses all its children, while a daemon that a successful
// script started keeps running.
func checkCommandProcesses(t *testing.T, d *harness.Cluster) {
	d.CLI("apply", "-f", d.WriteManifest(processesWorkflow), "--yes")
	if out, err := d.TryCLI("workflow", "run", "processes"); err == nil {
		t.Fatalf("the run has not timed out:\n%s", out)
	}
	if out := d.CLI("workflow", "show", "processes-1"); !strings.Contains(out, "killed") {
		t.Errorf("want a command to be killed:\n%s", out)
	}
	survivors := doctest.Line(t, "how-to/troubleshooting.md: exec MACHINE -- systemctl status 'provisionr-task-*'", "MACHINE", "app-1")
	d.RunLine(t, t.TempDir(), survivors+` # prints "provisionr-task-"`)
	// On both machines, the trap must have run, no "sleep 301" may remain, and the daemon must still be alive.
	const inspectProcesses = `ls /run/trapped; grep -la '^sleep.301' /proc/[0-9]*/cmdline 2>/dev/null; kill $(cat /run/daemon) && echo daemon`
	expectAppsPrint(d, inspectProcesses, "/run/trapped daemon", "/run/trapped daemon")
}
