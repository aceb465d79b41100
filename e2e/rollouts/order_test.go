//go:build machine

package rollouts

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// The service notes when it starts, in nanoseconds since 1970.
const leaderPoolFormat = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: lead}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files: [{path: /etc/app.conf, content: "%d\n"}]
  services:
    - name: app
      content: "[Service]\nExecStartPre=/bin/sh -c 'date +%%%%s%%%%N >/run/started'\nExecStart=/bin/sleep infinity\n"
      restartOn: [/etc/app.conf]
  rollout:
    last: [test, -e, /run/leader]
`

// TestLeaderGoesLast restarts a service by two rollouts and by the built-in workflow, each time with another leader.
//
//test:run release
func TestLeaderGoesLast(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	apply := func(n int) string {
		return d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(leaderPoolFormat, n)), "--yes", "--timeout", "8m")
	}
	started := func(slot string) string { return d.CLI("exec", slot, "--", "cat", "/run/started") }
	wantLast := func(leader, follower string, restart func()) {
		t.Helper()
		d.CLI("exec", follower, "--", "rm", "-f", "/run/leader")
		d.CLI("exec", leader, "--", "touch", "/run/leader")
		before := max(started(leader), started(follower))
		restart()
		if first, last := started(follower), started(leader); first <= before || last <= first {
			t.Errorf("want restarts after %s, the leader's last; %s started at %s and %s at %s", before, follower, first, leader, last)
		}
	}
	apply(1)
	wantLast("lead-1", "lead-2", func() {
		if out := apply(2); !strings.Contains(out, "The order is lead-2, then lead-1") {
			t.Errorf("the plan lacks the order:\n%s", out)
		}
	})
	wantLast("lead-2", "lead-1", func() { apply(3) })
	d.CLI("workflow", "install", "rolling-restart")
	wantLast("lead-1", "lead-2", func() { d.CLI("workflow", "run", "rolling-restart", "-p", "pool=lead", "-p", "service=app") })
}
