//go:build machine

package machines

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// checkFiles checks the file assumptions of fullPoolFormat that need a booted machine. Two of them edit or seed a file that belongs to
// a package. The third has a validate command, which runs in a temporary copy, so the file /var/log/validated that it creates must not
// exist.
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
