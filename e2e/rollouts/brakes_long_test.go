//go:build machine

package rollouts

//test:run long

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// guardedPoolFormat is a pool whose service starts only if its password contains "right", and whose check fails while
// /run/database-down exists. Its argument is the content of the service's configuration file.
const guardedPoolFormat = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: guarded}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files:
    - {path: /etc/till/conf, content: %s}
    - {path: /etc/till/password, secret: till}
  services:
    - name: till
      restartOn: [/etc/till]
      content: |
        [Service]
        ExecStart=sh -c 'grep -q right /etc/till/password && exec sleep infinity'
        Restart=on-failure
  checks: [{name: database, command: [test, "!", -e, /run/database-down]}]
  safety: {maxUnavailable: 2}
  rollout: {pause: true}
`

// TestBrakes checks that a halt, a pending approval and a pause each keep a change from reaching further machines.
func TestBrakes(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	awaitOutput := func(want string, args ...string) {
		t.Helper()
		d.Eventually(strings.Join(args, " ")+" prints "+want, 2*time.Minute, func() error {
			if _, out := d.CLIExitCode(args...); !strings.Contains(out, want) {
				return fmt.Errorf("got:\n%s", out)
			}
			return nil
		})
	}
	expectFile := func(slot, path, want string) {
		t.Helper()
		if string(harness.ReadFile(t, rootOf(d, slot)+path)) != want {
			t.Fatalf("%s of %s is not %q", path, slot, want)
		}
	}
	d.SetSecret("till", "right")
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(guardedPoolFormat, "v1")), "--yes", "--timeout", "8m")
	expectSecondUntouched := watchFile(d, "guarded-2", "/etc/till/password")

	// A wrong password halts the rollout on the first machine, and can be undone.
	d.SetSecret("till", "wrong")
	awaitOutput("secret till changed, and guarded-1", "rollout", "status", "guarded")
	d.CLI("rollout", "undo", "guarded", "--yes", "--timeout", "3m")
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(guardedPoolFormat, "v1")), "--yes", "--timeout", "3m")
	expectFile("guarded-1", "/etc/till/password", "right")
	expectSecondUntouched()

	// The next value waits for approval.
	d.SetSecret("till", "right again")
	awaitOutput("waiting for approval", "rollout", "status", "guarded")
	expectSecondUntouched()
	d.CLI("rollout", "resume", "guarded")
	d.CLI("rollout", "status", "guarded", "--wait")
	expectFile("guarded-2", "/etc/till/password", "right again")

	// A paused change stays paused even while all machines fail their check.
	d.CLI("rollout", "pause", "--all")
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(guardedPoolFormat, "v2")), "--yes", "--no-wait")
	for _, slot := range []string{"guarded-1", "guarded-2"} {
		d.CLI("exec", slot, "--", "touch", "/run/database-down")
	}
	d.Eventually("both machines fail", 2*time.Minute, func() error {
		if _, out := d.CLIExitCode("rollout", "status", "guarded"); strings.Count(out, " failing ") < 2 {
			return fmt.Errorf("got:\n%s", out)
		}
		return nil
	})
	for _, slot := range []string{"guarded-1", "guarded-2"} {
		d.CLI("exec", slot, "--", "rm", "/run/database-down")
	}
	d.WaitReady("guarded", 2)
	expectFile("guarded-1", "/etc/till/conf", "v1")
	expectFile("guarded-2", "/etc/till/conf", "v1")
}

// TestRulesAndVpnChangeInWaves uses a pool of two, in which each machine is the only peer that probes the other. After the first wave
// their rules differ, which looks like a failure to both, but must not halt the rollout.
//
// Safeguard: Changing a firewall rule, joining a VPN and leaving it each roll out to the end and leave the pool proven.
func TestRulesAndVpnChangeInWaves(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(`{apiVersion: provisionr/v1, kind: Vpn, metadata: {name: mesh}, spec: {cidr: 10.98.0.0/24}}`), "--yes")
	for _, fields := range []string{
		`firewall: {rules: [{name: own, ports: ["80"], from: [self]}]}`,
		`firewall: {rules: [{name: own, ports: ["81"], from: [self]}]}`,
		`vpn: {name: mesh}`,
		`timezone: UTC`,
	} {
		d.CLI("apply", "--yes", "--timeout", "4m", "-f", d.WriteManifest(
			`{apiVersion: provisionr/v1, kind: Pool, metadata: {name: pair}, spec: {size: 2, os: {distribution: debian, release: "12"}, `+fields+`}}`))
		d.CLI("verify", "pair")
	}
}
