package service_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// runningAsApp returns a machine whose service web runs as the account app, and is required by a unit that the pool does not list.
func runningAsApp(t *testing.T) (*rig, *agentv1.User) {
	r, app := newWebRig(t), &agentv1.User{Name: "app"}
	r.pool.Users = []*agentv1.User{app}
	r.editUnit("web.service", func(d *host.Detail) { d.RequiredBy = []string{"front.service"} })
	r.editUnit("front.service", func(d *host.Detail) { d.Load, d.Active = "loaded", "active" })
	hosttest.Write(t, r.host, "/etc/passwd", "app:x:900:900::/old:/bin/sh\n")
	hosttest.Write(t, r.host, "/etc/group", "adm:x:4:\n")
	hosttest.Write(t, r.host, "/new/data", "")
	r.fakeProcess("/system.slice/web.service", "900")
	return r, app
}

func (r *rig) fakeProcess(cgroup, groups string) {
	hosttest.Write(r.t, r.host, "/proc/7/status", "Name: web\nUid: 900\nGid: 900\nGroups: "+groups+"\n")
	hosttest.Write(r.t, r.host, "/proc/7/cgroup", "0::"+cgroup+"\n")
}

// fakeCommandWrites makes a fake program write content to a file.
func (r *rig) fakeCommandWrites(program, file, content string) {
	r.commands.On(program, func(hosttest.Call) (host.Result, error) {
		hosttest.Write(r.t, r.host, file, content)
		return host.Result{}, nil
	})
}

// expectRestartInTurn checks that a preview announces the restart of web, and that the systemd jobs run only once the machine has its
// turn (permission to interrupt services).
func (r *rig) expectRestartInTurn(jobs string) {
	r.t.Helper()
	restarts := func(o converge.Outcome) bool {
		return strings.HasPrefix(o.Interruptions.String(), "restart web.service")
	}
	if run, err := converge.Check(r.t.Context(), r.resources()); err != nil || !slices.ContainsFunc(run.Outcomes, restarts) {
		r.t.Errorf("the preview names no restart: %+v, %v", run, err)
	}
	r.restartsForbidden = true
	r.convergeExpectingJobs("")
	r.restartsForbidden = false
	r.convergeExpectingJobs(jobs)
	r.convergeExpectingJobs("")
}

func TestNewHomeRestartsInATurn(t *testing.T) {
	r, app := runningAsApp(t)
	app.Home = "/new"
	r.fakeCommandWrites("usermod", "/etc/passwd", "app:x:900:900::/new:/bin/sh\n")
	r.expectRestartInTurn("stop front, stop web, start web, start front")
}

// usermod fails to change the home directory. If the account's process belongs to web, the agent stops web and front and starts them
// again (4 jobs), but not a second time on the retry. If it belongs to a login session, no service is touched.
func TestFailedMoveLeavesTheServiceRunning(t *testing.T) {
	for cgroup, want := range map[string]int{"/system.slice/web.service": 4, "/user.slice/session-1.scope": 0} {
		r, app := runningAsApp(t)
		app.Home = "/new"
		r.fakeProcess(cgroup, "900")
		r.commands.On("usermod", func(hosttest.Call) (host.Result, error) { return host.Result{Exit: 8}, nil })
		all, before := r.resources(), len(r.units.Log())
		account := all[slices.IndexFunc(all, func(one converge.Resource) bool { return one.Name() == "user/app" })]
		for range 2 {
			err := account.Apply(t.Context())
			if u, _ := r.units.Unit(t.Context(), "web.service"); err == nil || !u.Runs() || len(r.units.Log())-before != want {
				t.Errorf("%s: got %v after %q, want an error, %d jobs and web running", cgroup, err, r.units.Log()[before:], want)
			}
		}
	}
}

func TestGroupsRestartInATurnButTheirRepairDoesNot(t *testing.T) {
	r, app := runningAsApp(t)
	r.fakeCommandWrites("usermod", "/etc/group", "adm:x:4:app\n")
	r.fakeCommandWrites("gpasswd", "/etc/group", "adm:x:4:\n")
	app.Groups = []string{"adm"}
	r.expectRestartInTurn("restart web")
	// The running process has group adm (4), so restoring a membership that someone removed from /etc/group needs no restart.
	r.fakeProcess("/system.slice/web.service", "4 900")
	hosttest.Write(t, r.host, "/etc/group", "adm:x:4:\n")
	r.convergeExpectingJobs("")
	app.Groups = nil
	r.expectRestartInTurn("restart web")
}

// The service started an hour ago, so /etc/localtime is reported only if it was written since then.
func TestProofNamesSettingsThatARunningServiceLacks(t *testing.T) {
	r := newWebRig(t)
	run := r.convergeExpectingJobs("")
	round := &prove.Round{
		Prover: &prove.Prover{Config: prove.Config{Host: &r.host}}, State: &desired.State{Pool: r.pool},
		Run: func() (*converge.Run, error) { return run, nil },
	}
	r.pool.Timezone = "UTC"
	hosttest.Write(t, r.host, "/etc/localtime", "")
	r.editUnit("web.service", func(d *host.Detail) { d.Sub, d.Since = "running", time.Now().Add(-time.Hour) })
	for age, lacks := range map[time.Duration]bool{time.Minute: true, 2 * time.Hour: false} {
		if err := os.Chtimes(r.host.Root+"/etc/localtime", time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
		if v := service.Kind(nil).Proofs[0].Judge(t.Context(), round); strings.Contains(v.Found, "web.service (/etc/localtime)") != lacks {
			t.Errorf("written %s ago: got %q, want /etc/localtime reported: %t", age, v.Found, lacks)
		}
	}
}

// A reload has failed with the current /etc/site (Suspects), so web might not start again if it were stopped for usermod.
func TestNewHomeDoesNotStopAServiceWithRejectedFiles(t *testing.T) {
	r, app := runningAsApp(t)
	app.Home, r.restartsForbidden = "/new", false
	trial := starts.Trial{Suspects: map[string]string{"/etc/site": starts.Sum([]byte("a"))}}
	if err := trial.Save(&r.host, "web.service"); err != nil {
		t.Fatal(err)
	}
	if err := r.convergeExpectingJobs("").Err(); !errs.Is(err, errs.Conflict) {
		t.Errorf("got %v, want a conflict", err)
	}
}
