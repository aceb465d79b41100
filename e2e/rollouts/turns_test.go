//go:build machine

package rollouts

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// agentStatus is the command that prints the agent's status on a machine.
const agentStatus = "/usr/local/lib/provisionr/provisionr-agent status"

const turnsPoolFormat = `
apiVersion: provisionr/v1
kind: Pool
metadata:
  name: app
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files:
    - path: /etc/app.conf
      content: "%[1]s\n"
    - path: /etc/app.note
      content: "%[1]s\n"
  services:
    - name: app
      content: "[Service]\nExecStart=/usr/bin/tail -f /etc/app.conf\n"
      restartOn: [/etc/app.conf]
`

// TestTurns checks that an agent restarts a working service only during its turn, which is the servers' permission to interrupt
// services. Repairs that interrupt nothing, such as restoring a file or starting a crashed service, must not wait.
func TestTurns(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(turnsPoolFormat, "one")), "--yes", "--timeout", "8m")
	d.WaitReady("app", 2)
	on := func(slot, script string) string {
		t.Helper()
		return strings.TrimSpace(d.CLI("exec", slot, "--", "sh", "-c", script))
	}
	// startTime returns when the service was started, in microseconds since the host's boot, which all machines here share.
	startTime := func(slot string) int {
		t.Helper()
		at, err := strconv.Atoi(on(slot, "systemctl show app -P ExecMainStartTimestampMonotonic"))
		if err != nil {
			t.Fatal(err)
		}
		return at
	}

	t.Run("one machine is restarted after the other", func(t *testing.T) {
		before := []int{startTime("app-1"), startTime("app-2")}
		d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(turnsPoolFormat, "two")), "--yes", "--timeout", "8m")
		after := []int{startTime("app-1"), startTime("app-2")}
		if after[0] == before[0] || after[1] == before[1] {
			t.Errorf("want both services restarted; their start times are %d and were %d", after, before)
		}
		if apart := time.Duration(after[0]-after[1]).Abs() * time.Microsecond; apart < time.Second {
			t.Errorf("the restarts were %s apart, want at least a second", apart)
		}
	})

	// A paused pool gives no turns.
	d.CLI("rollout", "pause", "app")
	before := startTime("app-1")
	// Replace the service's binary, as a package upgrade outside the manifest would, and edit its file. The agent notices at its next
	// full check.
	on("app-1", "cp /usr/bin/tail /usr/bin/tail.new && mv /usr/bin/tail.new /usr/bin/tail; echo edited >/etc/app.conf")
	d.Eventually("the machine waits for its turn", 3*time.Minute, func() error {
		if status := on("app-1", agentStatus); !strings.Contains(status, "restart app.service: /usr/bin/tail was replaced") {
			return errors.New(status)
		}
		return nil
	})
	if at, content := startTime("app-1"), on("app-1", "cat /etc/app.conf"); at != before || content != "two" {
		t.Errorf("start time = %d, want %d (no restart); /etc/app.conf = %q, want two (repaired)", at, before, content)
	}
	d.WaitReady("app", 2)

	t.Run("a service that crashes is started at once", func(t *testing.T) {
		on("app-1", "systemctl kill --signal KILL app")
		d.Eventually("it runs again, and nothing waits", time.Minute, func() error {
			if status := on("app-1", "systemctl is-active app; "+agentStatus); !strings.HasPrefix(status, "active\n") ||
				strings.Contains(status, "waits for it since") {
				return errors.New(status)
			}
			return nil
		})
	})

	t.Run("the turn comes when the pause ends", func(t *testing.T) {
		before := startTime("app-2")
		on("app-2", "cp /usr/bin/tail /usr/bin/tail.new && mv /usr/bin/tail.new /usr/bin/tail")
		d.Eventually("the machine waits for its turn", 3*time.Minute, func() error {
			if status := on("app-2", agentStatus); !strings.Contains(status, "waits for it since") {
				return errors.New(status)
			}
			return nil
		})
		d.CLI("rollout", "resume", "app")
		d.Eventually("the service is restarted", time.Minute, func() error {
			if startTime("app-2") == before {
				return errors.New("it is not")
			}
			return nil
		})
		d.WaitReady("app", 2)
	})
}
