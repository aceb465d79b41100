//go:build machine

package machines

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// checkFiles is part of TestAssumptions. It checks three entries under files in that test's manifest (fullPoolFormat).
func checkFiles(t *testing.T, d *harness.Cluster) {
	for _, c := range []struct{ command, want string }{
		// "line" replaces one line of a package's file, and keeps the other lines.
		{"grep ^UMASK /etc/login.defs; grep -c ^UID_MIN /etc/login.defs", "UMASK 027\n1\n"},
		// "ifMissing" provides the initial content of a file that belongs to a package.
		{"cat /etc/issue.net", "seeded\n"},
		// "validate" runs a command in a temporary copy, so the file /var/log/validated that the command creates must not exist.
		{"cat /etc/full/validated; ls /var/log/validated", "accepted\n"},
	} {
		if got := d.CLI("exec", "full-1", "--", "sh", "-c", "{ "+c.command+"; } 2>/dev/null; true"); got != c.want {
			t.Errorf("%s: got %q, want %q", c.command, got, c.want)
		}
	}
}
