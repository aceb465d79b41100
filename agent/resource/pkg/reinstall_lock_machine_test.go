//go:build machine

package pkg

import "testing"

func TestReinstallUnderALockNeedsNoRepository(t *testing.T) {
	locked := newLockedMachine(t)
	m := &watchedApp{t: t, host: locked.host, state: locked.pool("app", "app_1 lib_1")}
	locked.apply(m.state)
	m.startAgent("")
	locked.run("rm", "/opt/app")
	m.finds("/opt/app of app was removed")
	m.repairs()
	locked.prints("1", "cat", "/opt/app")
}
