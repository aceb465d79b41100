package service_test

import (
	"os"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// newPerlRig returns a machine that runs a packaged Perl daemon.
func newPerlRig(t *testing.T) *rig {
	r := newRig(t, &agentv1.Service{Name: "app.service"})
	for name, content := range map[string]string{
		"/var/lib/dpkg/status":           "Package: app\nDepends: libapp, tool\n\nPackage: libapp\n\nPackage: tool\n\nPackage: other\n",
		"/var/lib/dpkg/info/app.list":    "/lib/systemd/system/app.service\n",
		"/var/lib/dpkg/info/libapp.list": "/usr/share/libapp/version.pl\n",
		"/var/lib/dpkg/info/tool.list":   "/usr/bin/tool\n/usr/share/tool/tool.py\n",
		"/var/lib/dpkg/info/other.list":  "/usr/share/perl5/Other.pm\n",
		"/var/log/dpkg.log":              "2026-01-01 00:00:00 upgrade other:all 1 2\n",
		"/proc/7/maps":                   "1-2 r-xp 0 0:1 3 /usr/bin/perl\n",
		"/proc/7/cgroup":                 "0::/system.slice/app.service\n",
	} {
		hosttest.Write(t, r.host, name, content)
	}
	r.convergeExpectingJobs("start app")
	r.editUnit("app.service", func(d *host.Detail) { d.MainPID, d.Files = 7, []string{"/usr/lib/systemd/system/app.service"} })
	return r
}

// upgradePackage simulates an upgrade by touching the package's files in dpkg's database.
func (r *rig) upgradePackage(name string) {
	for _, file := range []string{"info/" + name + ".list", "status"} {
		if err := os.Chtimes(r.host.Root+"/var/lib/dpkg/"+file, time.Time{}, time.Now()); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *rig) expectPendingRestart(want bool) {
	r.t.Helper()
	if units, err := starts.UnitsWithReplacedCode(r.t.Context(), &r.host); err != nil || (len(units) > 0) != want {
		r.t.Errorf("pending restarts: %v, %v, want any: %t", units, err, want)
	}
}

// Upgrading the service's own package, or a dependency with Perl code, restarts it once the machine may interrupt services. Other
// packages do not.
func TestUpgradedPackageRestartsItsServiceOnceInATurn(t *testing.T) {
	for name, want := range map[string]string{"app": "restart app", "libapp": "restart app", "tool": "", "other": ""} {
		t.Run(name, func(t *testing.T) {
			r := newPerlRig(t)
			r.upgradePackage(name)
			r.restartsForbidden = true
			r.convergeExpectingJobs("")
			r.expectPendingRestart(want != "")
			r.restartsForbidden = false
			r.convergeExpectingJobs(want)
			r.convergeExpectingJobs("")
			r.expectPendingRestart(false)
		})
	}
}

func TestRestartByThePackageIsEnough(t *testing.T) {
	r := newPerlRig(t)
	r.upgradePackage("libapp")
	r.editUnit("app.service", func(d *host.Detail) { d.Since = time.Now() })
	r.upgradePackage("other")
	r.convergeExpectingJobs("")
}

// Without started-after.json, which older agents did not write, the need for a restart is reported but the agent does not restart.
func TestUpgradeUnderAnEarlierAgentIsOnlyPending(t *testing.T) {
	r := newPerlRig(t)
	r.upgradePackage("libapp")
	if err := r.host.Remove(conffile.StateDir + "/started-after.json"); err != nil {
		t.Fatal(err)
	}
	r.convergeExpectingJobs("")
	r.expectPendingRestart(true)
}

// A unit that belongs to no package has no known dependencies. An upgraded Perl module may affect it, so the need for a restart is
// reported, but the agent does not restart.
func TestModuleUnderAnUnpackagedUnitIsOnlyPending(t *testing.T) {
	r := newPerlRig(t)
	r.editUnit("app.service", func(d *host.Detail) { d.Files = []string{"/etc/systemd/system/app.service"} })
	r.upgradePackage("other")
	r.convergeExpectingJobs("")
	r.expectPendingRestart(true)
}
