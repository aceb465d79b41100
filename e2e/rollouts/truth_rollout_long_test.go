//go:build machine && long

package rollouts

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// database is a pool without checks. Its verb is a line of PostgreSQL's configuration.
const database = `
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

func TestTypoBehindWrapperStopsRollout(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(database, "work_mem = 8MB")), "--yes", "--timeout", "10m")
	untouched := watchFile(d, "db-2", "/var/lib/postgresql/15/main/postmaster.pid")

	d.ExpectApplyFails(fmt.Sprintf(database, "wrok_mem = 16MB"), "halted", `unrecognized configuration parameter "wrok_mem"`)
	for slot, m := range d.MachinesBySlot("db") {
		d.Eventually(slot+" serves", time.Minute, func() error {
			if !harness.AcceptsTCP(m, "5432") {
				return errors.New("it accepts no connections")
			}
			return nil
		})
	}
	untouched()
}

// sluggish is a pool whose service passes its check after the time in its configuration, which is the verb.
const sluggish = `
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

func TestSlowStartHasUntilDeadline(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	for _, seconds := range []int{0, 60} {
		d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(sluggish, seconds)), "--yes", "--timeout", "5m")
	}
	root := rootOf(d, "sluggish-1")
	if got := string(harness.ReadFile(t, root+"/etc/warmup")); got != "60" {
		t.Errorf("the machine has version %q, want 60", got)
	}
	if _, err := os.Stat(root + "/run/cache/warm"); err != nil {
		t.Errorf("apply has succeeded before the service is warm: %v", err)
	}
}
