// Package need lets a test say what it needs beyond Go and Debian's essential packages. A test that lacks something is skipped, and says
// what it lacks. With CI=true in the environment it fails instead, so that CI cannot lose a test unnoticed.
package need

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// Available ends the test unless err, the result of trying to use what it needs, is nil.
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

// Program ends the test unless all the programs are on the PATH.
func Program(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		_, err := exec.LookPath(name)
		Available(t, name, err)
	}
}

// Command ends the test unless a command that tries what it needs succeeds.
func Command(t testing.TB, what, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		Available(t, what, fmt.Errorf("%w\n%s", err, bytes.TrimSpace(out)))
	}
}

// Root ends the test unless it runs as root. In a container even root may not mount or make namespaces, so a test that does should pass
// the error of its attempt to Available instead.
func Root(t testing.TB) {
	t.Helper()
	if uid := os.Geteuid(); uid != 0 {
		Available(t, "root", fmt.Errorf("the test runs as user %d", uid))
	}
}

// UserNamespaces ends the test unless it can be root in a new user namespace with its own network and mounts.
func UserNamespaces(t testing.TB) {
	t.Helper()
	Command(t, "user namespaces", "unshare", "--map-root-user", "--net", "--mount", "true")
}
