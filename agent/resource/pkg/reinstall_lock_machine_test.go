//go:build machine

package pkg

import "testing"

// With a package lock, a deleted program is restored from the package file that the servers store, although the machine has no working
// repository.
func TestReinstallUnderALockNeedsNoRepository(t *testing.T) {
	locked := newLockedMachine(t)
	m := &watchedApp{t: t, host: locked.host, state: locked.pool("app", "app_1 lib_1")}
	locked.apply(m.state)
	m.startAgent("")
	locked.run("rm", "/opt/app")
	m.expectDiff("/opt/app of app was removed")
	m.mustRepair()
	locked.expectOutput("1", "cat", "/opt/app")
}
