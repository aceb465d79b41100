//go:build machine

package rollouts

//test:run long

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// databasePoolFormat is a PostgreSQL pool without health checks. Its argument is a line of PostgreSQL's configuration.
const databasePoolFormat = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: db}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  packages: [{name: postgresql}]
  files:
    - {path: /etc/postgresql/15/main/conf.d/own.conf, content: "listen_addresses = '*'\n%s\n"}
  services: [{name: postgresql, restartOn: [/etc/postgresql/15/main/conf.d/own.conf]}]
  firewall:
    rules: [{name: sql, ports: ["5432"], from: [any]}]
`

// TestTypoBehindWrapperStopsRollout checks that a configuration error halts the rollout even though the listed unit,
// postgresql.service, is only a wrapper for the unit that fails. Both machines must serve afterwards, and the second must not be
// restarted.
func TestTypoBehindWrapperStopsRollout(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(databasePoolFormat, "work_mem = 8MB")), "--yes", "--timeout", "10m")
	expectSecondUntouched := watchFile(d, "db-2", "/var/lib/postgresql/15/main/postmaster.pid")

	d.ExpectApplyFails(fmt.Sprintf(databasePoolFormat, "wrok_mem = 16MB"), "halted", `unrecognized configuration parameter "wrok_mem"`)
	for slot, m := range d.MachinesBySlot("db") {
		d.Eventually(slot+" serves", time.Minute, func() error {
			if !harness.AcceptsTCP(m, "5432") {
				return errors.New("it accepts no connections")
			}
			return nil
		})
	}
	expectSecondUntouched()
}

// slowStartPoolFormat is a pool whose service passes its check only after a delay. Its argument is that delay in seconds.
const slowStartPoolFormat = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: sluggish}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  files: [{path: /etc/warmup, content: "%d"}]
  services:
    - name: cache
      restartOn: [/etc/warmup]
      content: |
        [Service]
        RuntimeDirectory=cache
        ExecStart=sh -c 'sleep $(cat /etc/warmup); touch /run/cache/warm; exec sleep infinity'
  checks: [{name: warm, command: [test, -e, /run/cache/warm]}]
  # The test is about this deadline: a service that starts slowly may use all of it.
  rollout: {deadline: 20m, onFailure: undo}
`

// TestSlowStartHasUntilDeadline checks that a rollout waits for a service that needs a minute to start, instead of undoing the change.
func TestSlowStartHasUntilDeadline(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	for _, seconds := range []int{0, 60} {
		d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(slowStartPoolFormat, seconds)), "--yes", "--timeout", "5m")
	}
	root := rootOf(d, "sluggish-1")
	if got := string(harness.ReadFile(t, root+"/etc/warmup")); got != "60" {
		t.Errorf("the machine has version %q, want 60", got)
	}
	if _, err := os.Stat(root + "/run/cache/warm"); err != nil {
		t.Errorf("apply has succeeded before the service is warm: %v", err)
	}
}
