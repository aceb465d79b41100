package service_test

import (
	"os"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// newPackagedRig returns a machine on which the package web runs a service with a file that no entry lists.
func newPackagedRig(t *testing.T) *rig {
	r := newRig(t, &agentv1.Service{Name: "web.service"})
	hosttest.Write(t, r.host, "/var/lib/dpkg/status", "Package: web\n")
	hosttest.Write(t, r.host, "/var/lib/dpkg/info/web.list", "/etc/www\n/etc/www/www.conf\n/lib/systemd/system/web.service\n")
	r.pool.Packages = []*agentv1.Package{{Name: "web"}}
	r.setFiles("/etc/www/a", "1")
	r.convergeExpectingJobs("start web")
	return r
}

// expectJobsInTurn checks that nothing happens before the machine's turn, and that nothing is left after it.
func (r *rig) expectJobsInTurn(want string) {
	r.t.Helper()
	r.restartsForbidden = true
	r.convergeExpectingJobs("")
	r.restartsForbidden = false
	r.convergeExpectingJobs(want)
	r.convergeExpectingJobs("")
}

// forgetInputs leaves the records as they would be if the agent had derived no inputs.
func (r *rig) forgetInputs() {
	if err := starts.New(&r.host).Put("web.service", map[string]string{}); err != nil {
		r.t.Fatal(err)
	}
}

func TestADerivedInputRestartsItsServiceInATurn(t *testing.T) {
	for _, listed := range []bool{true, false} {
		r := newPackagedRig(t)
		if !listed {
			r.pool.Services = nil
		}
		for _, files := range [][]string{{"/etc/www/a", "2"}, {"/etc/www/a", "2", "/etc/www/b", "1"}, {"/etc/www/a", "2"}, nil} {
			r.setFiles(files...)
			r.expectJobsInTurn("restart web")
		}
	}
}

func TestAStoppedServiceThatIsNotListedStaysStopped(t *testing.T) {
	r := newPackagedRig(t)
	r.pool.Services = nil
	r.editUnit("web.service", func(d *host.Detail) { d.Active = "inactive" })
	r.setFiles("/etc/www/a", "2")
	r.convergeExpectingJobs("")
}

func TestAFileThatIsRereadRestartsNothing(t *testing.T) {
	r := newPackagedRig(t)
	r.pool.Services[0].Rereads = []string{"/etc/www/a"}
	r.setFiles("/etc/www/a", "2")
	r.convergeExpectingJobs("")
}

func TestAnInputWithoutARecordIsJudgedByItsTime(t *testing.T) {
	r := newPackagedRig(t)
	r.forgetInputs()
	r.convergeExpectingJobs("")

	r.forgetInputs()
	r.edit("etc/www/a")
	hosttest.Write(t, r.host, "/etc/www/a", "1")
	r.expectJobsInTurn("restart web")
}

func TestAnUpgradedAgentOnlyNamesAServiceThatIsOlderThanItsFiles(t *testing.T) {
	r := newPackagedRig(t)
	r.forgetInputs()
	r.edit("etc/www/a")
	hosttest.Write(t, r.host, "/etc/www/a", "1")
	if err := starts.NoteUpgrade(r.state(), &r.host); err != nil {
		t.Fatal(err)
	}
	expectPending := func(want ...string) {
		t.Helper()
		if got, err := starts.OlderThanTheirFiles(t.Context(), &r.host); err != nil || !slices.Equal(got["web.service"], want) {
			t.Errorf("pending: got %v, %v, want %v", got, err, want)
		}
	}
	r.convergeExpectingJobs("")
	expectPending("/etc/www/a")
	r.startByHand("web.service", "operator")
	r.convergeExpectingJobs("")
	expectPending()
}

func TestARunThatTheAgentDidNotStartCountsOnlyIfItsFilesAreOlder(t *testing.T) {
	r := newPackagedRig(t)
	r.startByHand("web.service", "boot")
	r.convergeExpectingJobs("")

	r.edit("etc/www/a")
	r.startByHand("web.service", "edited")
	r.edit("etc/www/a")
	hosttest.Write(t, r.host, "/etc/www/a", "1")
	r.expectJobsInTurn("restart web")
}

func TestAFailedSelfTestRestoresTheFilesWithoutAStop(t *testing.T) {
	r := newPackagedRig(t)
	r.editUnit("web.service", func(d *host.Detail) { d.SelfTest, d.CanReload = []string{"web", "-t"}, false })
	r.host.Scratch = func(f func() error) error { return f() }
	r.commands.On("web", func(hosttest.Call) (host.Result, error) { return host.Result{Exit: 1}, nil })
	r.setFiles("/etc/www/a", "broken", "/etc/www/b", "new")
	if r.convergeExpectingJobs("").Err() == nil {
		t.Error("the machine has converged with rejected files")
	}
	content, _ := r.host.ReadFile("/etc/www/a")
	if _, err := r.host.ReadFile("/etc/www/b"); string(content) != "1" || !os.IsNotExist(err) {
		t.Errorf("got %q and %v, want the previous files", content, err)
	}
}

func TestReplacedCodeOfAChildRestartsItsService(t *testing.T) {
	for spared, want := range map[bool]bool{false: true, true: false} {
		r := newPackagedRig(t)
		r.editUnit("web.service", func(d *host.Detail) { d.MainPID, d.Group, d.SparesChildren = 7, "/web", spared })
		hosttest.Write(t, r.host, "/sys/fs/cgroup/web/cgroup.procs", "7\n8\n")
		hosttest.Write(t, r.host, "/proc/8/maps", "1-2 r-xp 0 0:1 3 /usr/sbin/child (deleted)\n")
		hosttest.Write(t, r.host, "/usr/sbin/child", "")
		r.restartsForbidden = true
		if run := r.convergeExpectingJobs(""); (run.Err() != nil) != want {
			t.Errorf("a restart spares the children: %t: got %v, want a wait for the turn: %t", spared, run.Err(), want)
		}
	}
}

func TestUnreadNamesOnlyConfigurationWithoutAReader(t *testing.T) {
	r := newPackagedRig(t)
	r.setFiles("/etc/www/a", "", "/etc/other.conf", "", "/etc/motd", "", "/srv/index.html", "")
	got := service.Unread(r.state(), &r.host, []string{"/etc/www/a", "/etc/other.conf", "/etc/motd", "/srv/index.html"})
	if !slices.Equal(got, []string{"/etc/other.conf"}) {
		t.Errorf("got %v, want only /etc/other.conf", got)
	}
}
