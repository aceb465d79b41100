//go:build machine

package machines

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// checkCommandsAndTimer checks the effects of the commands and the timer in fullPoolFormat. They use a secret of 28 characters that
// contains the word "horse", which must not appear in unit files, and must be masked in the output of `exec`.
func checkCommandsAndTimer(t *testing.T, d *harness.Cluster) {
	for _, c := range []struct{ command, want string }{
		// The command "made" ran as ada, with her groups, her home directory and the secret.
		{"cat /home/ada/made", "ada crew /home/ada 28\n"},
		// The command "seed" ran once, after the service had started.
		{"cat /var/log/seeded", "active\n"},
		// The timer is active, but its job has not run yet.
		{"systemctl is-active timer-tidy.timer; ls /var/tmp/tidied", "active\n"},
		// The job gets its user and environment, with special characters intact.
		{"systemctl start timer-tidy; cat /var/tmp/tidied", "ada 28 100% \"$a\"\n"},
		{"grep -rl horse /etc/systemd/system", ""},
	} {
		if got := d.CLI("exec", "full-1", "--", "sh", "-c", "{ "+c.command+"; } 2>/dev/null; true"); got != c.want {
			t.Errorf("%s: %q, want %q", c.command, got, c.want)
		}
	}
	d.CLI("exec", "full-1", "--", "sh", "-c", "cat /var/lib/provisionr-agent/secrets/s-token.* | systemd-cat; journalctl --sync")
	if got := d.CLI("exec", "full-1", "--", "journalctl", "--grep=horse"); !strings.Contains(got, "[secret token]") {
		t.Errorf("the journal is not masked:\n%s", got)
	}
}
