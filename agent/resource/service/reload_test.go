package service_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// newWebRig returns a machine whose service web is running, reloads on /etc/site and restarts on /etc/port. The machine does not have
// its turn, so it may not interrupt services.
func newWebRig(t *testing.T) *rig {
	r := newRig(t, &agentv1.Service{Name: "web.service", ReloadOn: []string{"/etc/site"}, RestartOn: []string{"/etc/port"}})
	r.setFiles("/etc/site", "a", "/etc/port", "80")
	r.convergeExpectingJobs("start web")
	r.restartsForbidden = true
	return r
}

func TestReloadNeedsNoTurn(t *testing.T) {
	r := newWebRig(t)
	r.setFiles("/etc/site", "b", "/etc/port", "80")
	r.convergeExpectingJobs("reload web")
	r.convergeExpectingJobs("")
}

func TestPendingReloadSurvivesAnAgentRestart(t *testing.T) {
	r := newWebRig(t)
	r.setFiles("/etc/site", "b", "/etc/port", "80")
	// Apply only the file's resource, as if the agent stopped before it could reload the service.
	if err := r.resources()[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.convergeExpectingJobs("reload web")
}

// If both files change, even the reloadOn file is not written until the restart is permitted, and the restart replaces the reload.
func TestRestartSubsumesTheReloadAndItsFilesWait(t *testing.T) {
	r := newWebRig(t)
	r.setFiles("/etc/site", "b", "/etc/port", "81")
	r.convergeExpectingJobs("")
	if got, _ := r.host.ReadFile("/etc/site"); string(got) != "a" {
		t.Errorf("before the turn: got %q, want a", got)
	}
	r.restartsForbidden = false
	r.convergeExpectingJobs("restart web")
	r.convergeExpectingJobs("")
}

func TestRepairReloads(t *testing.T) {
	r := newWebRig(t)
	hosttest.Write(t, r.host, "etc/site", "by hand")
	r.convergeExpectingJobs("reload web")
}

// Dropping a file from reloadOn changes nothing, but removing it from the manifest causes one last reload.
func TestRemovalReloads(t *testing.T) {
	r := newWebRig(t)
	r.pool.Services[0].ReloadOn = nil
	r.convergeExpectingJobs("")
	r.setFiles("/etc/port", "80")
	r.convergeExpectingJobs("reload web")
	r.convergeExpectingJobs("")
}

func TestRemovalOfALinkOutOfItsDirectoryReloads(t *testing.T) {
	r := newWebRig(t)
	if err := os.Symlink("/usr/default", filepath.Join(r.host.Root, "etc/default")); err != nil {
		t.Fatal(err)
	}
	r.pool.Services[0].ReloadOn = []string{"/etc/site", "/etc/default"}
	r.pool.Files = append(r.pool.Files, &agentv1.File{Path: "/etc/default", Source: &agentv1.File_Absent{Absent: true}})
	r.convergeExpectingJobs("reload web")
}

// Safeguard: A unit that cannot reload is never restarted instead.
func TestUnitThatCannotReloadFailsAndIsNotRestarted(t *testing.T) {
	r := newRig(t, &agentv1.Service{Name: "web.service", ReloadOn: []string{"/etc/site"}})
	r.editUnit("web.service", func(d *host.Detail) { d.CanReload = false })
	r.setFiles("/etc/site", "a")
	for _, jobs := range []string{"start web", ""} {
		if f, _ := errors.AsType[*converge.Failure](r.convergeExpectingJobs(jobs).Err()); f == nil || !strings.Contains(f.Next, "restartOn") {
			t.Errorf("got %+v, want a failure with a remedy", f)
		}
	}
}

// Safeguard: A service whose reload fails is left running.
func TestFailedReloadOfAPartIsExplainedAndTriedAgain(t *testing.T) {
	r := newWebRig(t)
	r.editUnit("web.service", func(d *host.Detail) { d.ReloadsToo = []string{"idle.service", "part.service"} })
	r.units.SetDetail("part.service", host.Detail{Unit: host.Unit{Load: "loaded", Active: "active"}, CanReload: true, Invocation: "abc"})
	r.units.Fail("reload part.service", errors.New("the job failed"))
	r.commands.Answer("journalctl", `{"MESSAGE":"unknown directive","_PID":"7"}`)
	r.setFiles("/etc/site", "typo", "/etc/port", "80")
	f, _ := errors.AsType[*converge.Failure](r.convergeExpectingJobs("reload web, reload part, reload web, reload part").Err())
	if want := "cannot reload part.service: unknown directive"; f == nil || f.Cause != want || f.Kind != agentv1.FailureKind_FAILURE_KIND_UNIT {
		t.Errorf("got %+v, want %s", f, want)
	}
	r.convergeExpectingJobs("reload web, reload part")
}

func TestPreviewNamesTheReload(t *testing.T) {
	r := newWebRig(t)
	r.setFiles("/etc/site", "b", "/etc/port", "80")
	run, err := converge.Check(t.Context(), r.resources())
	if want := "reload web.service: /etc/site changes"; err != nil || run.Outcomes[0].Interruptions.String() != want {
		t.Errorf("got %+v, %v, want %s", run.Outcomes[0], err, want)
	}
}

func TestUnconfirmedReloadIsFollowedByARestartInTurn(t *testing.T) {
	r := newWebRig(t)
	r.deaf = true
	r.setFiles("/etc/site", "b", "/etc/port", "80")
	const want = "restart web.service: its reload is not confirmed: it did not open /etc/site"
	for _, jobs := range []string{"reload web", ""} {
		if err := r.convergeExpectingJobs(jobs).Err(); !errors.Is(err, converge.ErrTurn) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want to wait for: %s", err, want)
		}
	}
	r.restartsForbidden = false
	r.convergeExpectingJobs("restart web")
	if err := r.convergeExpectingJobs("").Err(); err != nil {
		t.Error(err)
	}
}
