// Package need checks a test's prerequisites beyond Go and Debian's essential packages. If one is missing, the test is skipped with a
// message that names it. With CI=true in the environment the test fails instead, so that CI cannot skip a test unnoticed.
package need

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// Available skips or fails the test if err is not nil. what names a prerequisite, and err is the result of trying to use it.
func Available(t testing.TB, what string, err error) {
	t.Helper()
	if err == nil {
		return
	}
	if os.Getenv("CI") == "true" {
		t.Fatalf("needs %s: %v (this is a failure because CI=true)", what, err)
	} else {
		t.Skipf("needs %s: %v", what, err)
	}
}

// Program skips or fails the test unless all the programs are on the PATH.
func Program(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		_, err := exec.LookPath(name)
		Available(t, name, err)
	}
}

// Command runs a program that probes for the prerequisite named what, and skips or fails the test if the program fails.
func Command(t testing.TB, what, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		Available(t, what, fmt.Errorf("%w\n%s", err, bytes.TrimSpace(out)))
	}
}

// Root skips or fails the test unless it runs as root. In a container, even root may be unable to mount or create namespaces, so a test
// that needs those should try them and pass the error to Available instead.
func Root(t testing.TB) {
	t.Helper()
	if uid := os.Geteuid(); uid != 0 {
		Available(t, "root", fmt.Errorf("the test runs as user %d", uid))
	}
}

// UserNamespaces skips or fails the test unless it can be root in a new user namespace with its own network and mounts.
func UserNamespaces(t testing.TB) {
	t.Helper()
	Command(t, "user namespaces", "unshare", "--map-root-user", "--net", "--mount", "true")
}
