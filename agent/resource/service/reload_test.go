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

// serving returns a machine whose service web runs, reloads on /etc/site and restarts on /etc/port. It is not the machine's turn.
func serving(t *testing.T) *rig {
	r := newRig(t, &agentv1.Service{Name: "web.service", ReloadOn: []string{"/etc/site"}, RestartOn: []string{"/etc/port"}})
	r.files("/etc/site", "a", "/etc/port", "80")
	r.run("start web")
	r.wait = true
	return r
}

func TestReloadNeedsNoTurn(t *testing.T) {
	r := serving(t)
	r.files("/etc/site", "b", "/etc/port", "80")
	r.run("reload web")
	r.run("")
}

func TestReloadSurvivesTheAgent(t *testing.T) {
	r := serving(t)
	r.files("/etc/site", "b", "/etc/port", "80")
	if err := r.resources()[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.run("reload web")
}

func TestRestartSubsumesTheReloadAndItsFilesWait(t *testing.T) {
	r := serving(t)
	r.files("/etc/site", "b", "/etc/port", "81")
	r.run("")
	if got, _ := r.host.ReadFile("/etc/site"); string(got) != "a" {
		t.Errorf("before the turn: got %q, want a", got)
	}
	r.wait = false
	r.run("restart web")
	r.run("")
}

func TestRepairReloads(t *testing.T) {
	r := serving(t)
	hosttest.Write(t, r.host, "etc/site", "by hand")
	r.run("reload web")
}

func TestRemovalReloads(t *testing.T) {
	r := serving(t)
	r.pool.Services[0].ReloadOn = nil
	r.run("")
	r.files("/etc/port", "80")
	r.run("reload web")
	r.run("")
}

func TestRemovalOfALinkOutOfItsDirectoryReloads(t *testing.T) {
	r := serving(t)
	if err := os.Symlink("/usr/default", filepath.Join(r.host.Root, "etc/default")); err != nil {
		t.Fatal(err)
	}
	r.pool.Services[0].ReloadOn = []string{"/etc/site", "/etc/default"}
	r.pool.Files = append(r.pool.Files, &agentv1.File{Path: "/etc/default", Source: &agentv1.File_Absent{Absent: true}})
	r.run("reload web")
}

// Safeguard: A unit that cannot reload is never restarted instead.
func TestUnitThatCannotReloadFailsAndIsNotRestarted(t *testing.T) {
	r := newRig(t, &agentv1.Service{Name: "web.service", ReloadOn: []string{"/etc/site"}})
	r.edit("web.service", func(d *host.Detail) { d.CanReload = false })
	r.files("/etc/site", "a")
	for _, jobs := range []string{"start web", ""} {
		if f, _ := errors.AsType[*converge.Failure](r.run(jobs).Err()); f == nil || !strings.Contains(f.Next, "restartOn") {
			t.Errorf("got %+v, want a failure with a remedy", f)
		}
	}
}

// Safeguard: A service whose reload fails is left running.
func TestFailedReloadOfAPartIsExplainedAndTriedAgain(t *testing.T) {
	r := serving(t)
	r.edit("web.service", func(d *host.Detail) { d.ReloadsToo = []string{"idle.service", "part.service"} })
	r.units.SetDetail("part.service", host.Detail{Unit: host.Unit{Load: "loaded", Active: "active"}, CanReload: true, Invocation: "abc"})
	r.units.Fail("reload part.service", errors.New("the job failed"))
	r.commands.Answer("journalctl", `{"MESSAGE":"unknown directive","_PID":"7"}`)
	r.files("/etc/site", "typo", "/etc/port", "80")
	f, _ := errors.AsType[*converge.Failure](r.run("reload web, reload part, reload web, reload part").Err())
	if want := "cannot reload part.service: unknown directive"; f == nil || f.Cause != want || f.Kind != agentv1.FailureKind_FAILURE_KIND_UNIT {
		t.Errorf("got %+v, want %s", f, want)
	}
	r.run("reload web, reload part")
}

func TestPreviewNamesTheReload(t *testing.T) {
	r := serving(t)
	r.files("/etc/site", "b", "/etc/port", "80")
	run, err := converge.Check(t.Context(), r.resources())
	if want := "reload web.service: /etc/site changes"; err != nil || run.Outcomes[0].Interrupts != want {
		t.Errorf("got %+v, %v, want %s", run.Outcomes[0], err, want)
	}
}
