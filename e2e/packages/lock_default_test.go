//go:build machine

package packages

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestRunningPoolIsLockedAtItsVersions applies a running pool without its opt-out, which leaves it as one that was stored without a lock.
// Safeguard: The default lock upgrades no package and restarts no service.
//
//test:run release
func TestRunningPoolIsLockedAtItsVersions(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.DisableBaking()
	repo := serveAptRepo(t, d.Subnet.Gateway()+":8098")
	first := []testDeb{repo.app("1.0", "libapp"), repo.libapp("1.0")}
	second := []testDeb{repo.app("2.0", "libapp"), repo.libapp("2.0")}
	unlocked := fmt.Sprintf(lockedPool, "web", repo.entry(), "none")
	byDefault := d.WriteFile("default.yaml", strings.Replace(unlocked, "  packageLock: \"none\"\n", "", 1))
	repo.publish(first...)
	d.ApplyAndWait(unlocked)
	invocation := func() string {
		return d.CLI("exec", "web-1", "--", "systemctl", "show", "--property=InvocationID", "app", "chrony")
	}
	packages, started := d.InstalledPackages("web-1"), invocation()

	repo.publish(second...)
	expectExit(d, 2, "locked at the versions that the machines run", "plan", "-f", byDefault)
	expectExit(d, 1, "libapp from 1.0 to 2.0 on web-1", "apply", "--yes", "-f", byDefault)

	repo.publish(append(first, second...)...)
	d.Eventually("the pool has its lock", 3*time.Minute, func() error {
		_, err := d.TryCLI("lock", "show", "web")
		return err
	})
	d.CLI("apply", "--yes", "-f", byDefault)
	d.ExpectPackages(packages, "web")
	if now := invocation(); now != started {
		t.Errorf("a service was restarted: it had\n%s\nand has\n%s", started, now)
	}
	d.CLI("scale", "web", "2", "--yes")
	d.WaitReady("web", 2)
	d.ExpectPackages(packages, "web")
}
