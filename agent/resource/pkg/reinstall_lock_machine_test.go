//go:build machine

package pkg

import "testing"

// A pool with a package lock installs exact package files that the Provisionr servers store. A deleted program is restored from such a
// file, although the machine has no working repository.
func TestReinstallUnderALockNeedsNoRepository(t *testing.T) {
	locked := newLockedMachine(t)
	// The pool lists app, and its lock has version 1 of app and lib.
	m := &watchedApp{t: t, host: locked.host, state: locked.pool("app", "app_1 lib_1")}
	locked.apply(m.state)
	// The agent starts watching the package's files, and finds no difference.
	m.startAgent("")
	locked.run("rm", "/opt/app")
	m.expectDiff("/opt/app of app was removed")
	m.mustRepair()
	locked.expectOutput("1", "cat", "/opt/app")
}
