//go:build machine

package machines

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// checkFiles looks at what only a booted machine shows of the pool full: a package's own files, and the copy that validate runs in.
func checkFiles(t *testing.T, d *harness.Cluster) {
	for _, c := range []struct{ command, want string }{
		{"grep ^UMASK /etc/login.defs; grep -c ^UID_MIN /etc/login.defs", "UMASK 027\n1\n"},
		{"cat /etc/issue.net", "seeded\n"},
		{"cat /etc/full/validated; ls /var/log/validated", "accepted\n"},
	} {
		if got := d.CLI("exec", "full-1", "--", "sh", "-c", "{ "+c.command+"; } 2>/dev/null; true"); got != c.want {
			t.Errorf("%s: got %q, want %q", c.command, got, c.want)
		}
	}
}
