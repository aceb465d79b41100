package hosttest

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/e2e/support/need"
)

const labelAttribute = "security.selinux"

// SetLabel gives a file an SELinux label. Without SELinux, only root can do that.
func SetLabel(t testing.TB, path, label string) {
	t.Helper()
	need.Available(t, "the right to set SELinux labels", unix.Setxattr(path, labelAttribute, []byte(label), 0))
}

// Label returns a file's SELinux label, or "".
func Label(path string) string {
	label := make([]byte, unix.PathMax)
	_, _ = unix.Getxattr(path, labelAttribute, label) // A failure leaves it empty.
	return unix.ByteSliceToString(label)
}
