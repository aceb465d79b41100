//go:build machine && long

package rollouts

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// guarded is a pool whose service needs the right password, and whose check needs a database. The verb is its configuration.
const guarded = `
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

func TestBrakes(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	prints := func(want string, args ...string) {
		t.Helper()
		d.Eventually(strings.Join(args, " ")+" prints "+want, 2*time.Minute, func() error {
			if _, out := d.CLIExitCode(args...); !strings.Contains(out, want) {
				return fmt.Errorf("got:\n%s", out)
			}
			return nil
		})
	}
	has := func(slot, path, want string) {
		t.Helper()
		if string(harness.ReadFile(t, rootOf(d, slot)+path)) != want {
			t.Fatalf("%s of %s is not %q", path, slot, want)
		}
	}
	d.SetSecret("till", "right")
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(guarded, "v1")), "--yes", "--timeout", "8m")
	untouched := watchFile(d, "guarded-2", "/etc/till/password")

	// A wrong value halts on the first machine, and can be taken back.
	d.SetSecret("till", "wrong")
	prints("secret till changed, and guarded-1", "rollout", "status", "guarded")
	d.CLI("rollout", "undo", "guarded", "--yes", "--timeout", "3m")
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(guarded, "v1")), "--yes", "--timeout", "3m")
	has("guarded-1", "/etc/till/password", "right")
	untouched()

	// The next value waits for approval.
	d.SetSecret("till", "right again")
	prints("waiting for approval", "rollout", "status", "guarded")
	untouched()
	d.CLI("rollout", "resume", "guarded")
	d.CLI("rollout", "status", "guarded", "--wait")
	has("guarded-2", "/etc/till/password", "right again")

	// An outage releases no frozen change.
	d.CLI("rollout", "pause", "--all")
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(guarded, "v2")), "--yes", "--no-wait")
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
	has("guarded-1", "/etc/till/conf", "v1")
	has("guarded-2", "/etc/till/conf", "v1")
}

// Two machines are each other's only witness, so a first wave with other rules looks like a failure to both.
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
