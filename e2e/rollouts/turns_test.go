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

// agentStatus is what a person asks a machine.
const agentStatus = "/usr/local/lib/provisionr/provisionr-agent status"

const turns = `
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

// TestTurns: the agents of real machines wait with what interrupts a real service, and with nothing else.
func TestTurns(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(turns, "one")), "--yes", "--timeout", "8m")
	d.WaitReady("app", 2)
	on := func(slot, script string) string {
		t.Helper()
		return strings.TrimSpace(d.CLI("exec", slot, "--", "sh", "-c", script))
	}
	// started is when the service was started, in microseconds since the host's boot, which all machines here share.
	started := func(slot string) int {
		t.Helper()
		at, err := strconv.Atoi(on(slot, "systemctl show app -P ExecMainStartTimestampMonotonic"))
		if err != nil {
			t.Fatal(err)
		}
		return at
	}

	t.Run("one machine is restarted after the other", func(t *testing.T) {
		before := []int{started("app-1"), started("app-2")}
		d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(turns, "two")), "--yes", "--timeout", "8m")
		after := []int{started("app-1"), started("app-2")}
		if after[0] == before[0] || after[1] == before[1] {
			t.Errorf("started at %d, and before the change at %d", after, before)
		}
		if apart := time.Duration(after[0]-after[1]).Abs() * time.Microsecond; apart < time.Second {
			t.Errorf("restarted within %s", apart)
		}
	})

	d.CLI("rollout", "pause", "app")
	before := started("app-1")
	// As an upgrade of a package does that no manifest asked for. The machine finds it when it looks at all.
	on("app-1", "cp /usr/bin/tail /usr/bin/tail.new && mv /usr/bin/tail.new /usr/bin/tail; echo edited >/etc/app.conf")
	d.Eventually("the machine waits for its turn", 3*time.Minute, func() error {
		if said := on("app-1", agentStatus); !strings.Contains(said, "restart app.service: /usr/bin/tail was replaced") {
			return errors.New(said)
		}
		return nil
	})
	if at, content := started("app-1"), on("app-1", "cat /etc/app.conf"); at != before || content != "two" {
		t.Errorf("the service was started at %d, not %d; its file holds %q: drift is to be put back", at, before, content)
	}
	d.WaitReady("app", 2)

	t.Run("a service that crashes is started at once", func(t *testing.T) {
		on("app-1", "systemctl kill --signal KILL app")
		d.Eventually("it runs again, and nothing waits", time.Minute, func() error {
			if said := on("app-1", "systemctl is-active app; "+agentStatus); !strings.HasPrefix(said, "active\n") ||
				strings.Contains(said, "waits for it since") {
				return errors.New(said)
			}
			return nil
		})
	})

	t.Run("the turn comes when the pause ends", func(t *testing.T) {
		before := started("app-2")
		on("app-2", "cp /usr/bin/tail /usr/bin/tail.new && mv /usr/bin/tail.new /usr/bin/tail")
		d.Eventually("the machine waits for its turn", 3*time.Minute, func() error {
			if said := on("app-2", agentStatus); !strings.Contains(said, "waits for it since") {
				return errors.New(said)
			}
			return nil
		})
		d.CLI("rollout", "resume", "app")
		d.Eventually("the service is restarted", time.Minute, func() error {
			if started("app-2") == before {
				return errors.New("it is not")
			}
			return nil
		})
		d.WaitReady("app", 2)
	})
}
