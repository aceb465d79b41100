package service_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const webOverride = "/etc/systemd/system/web.service.d/60-provisionr.conf"

// validatingUnits is a fake systemd whose restarts and reloads of web fail if one of its files contains "typo", or if /etc/site is
// missing.
type validatingUnits struct {
	*hosttest.Units
	r *rig
}

func (p validatingUnits) validate() error {
	if site := p.r.read("/etc/site"); site == "" || strings.Contains(site+p.r.read("/etc/port")+p.r.read(webOverride), "typo") {
		return errors.New("the job failed")
	}
	return nil
}

func (p validatingUnits) Reload(ctx context.Context, name string) error {
	return errors.Join(p.Units.Reload(ctx, name), p.validate())
}

func (p validatingUnits) Restart(ctx context.Context, name string) error {
	err := p.Units.Restart(ctx, name)
	if name == "web.service" {
		err = errors.Join(err, p.validate())
	}
	if err != nil {
		p.r.crash()
	}
	return err
}

func (r *rig) crash() {
	r.editUnit("web.service", func(d *host.Detail) { d.Active, d.Sub, d.Result, d.Exited = "failed", "failed", "exit-code", true })
}

func (r *rig) read(path string) string {
	content, _ := r.host.ReadFile(path)
	return string(content)
}

// newValidatingRig returns a machine whose service web runs with "a" in /etc/site (reloadOn) and "80" in /etc/port (restartOn), and
// fails with invalid files.
func newValidatingRig(t *testing.T) *rig {
	r := newWebRig(t)
	r.host.Units, r.restartsForbidden = validatingUnits{r.units, r}, false
	return r
}

// expectRollback converges once, and expects the given systemd jobs, a rolled-back change, and the original file contents.
func (r *rig) expectRollback(jobs string) {
	r.t.Helper()
	run := r.convergeExpectingJobs(jobs)
	if !run.Outcomes[len(run.Outcomes)-1].TakenBack() {
		r.t.Errorf("the run says %v, want a change that was taken back", run.Err())
	}
	if got := r.read("/etc/site") + " " + r.read("/etc/port") + r.read(webOverride); got != "a 80" {
		r.t.Errorf("the files have %q, want a 80", got)
	}
}

func (r *rig) expectSuccess(jobs string) {
	r.t.Helper()
	if err := r.convergeExpectingJobs(jobs).Err(); err != nil {
		r.t.Error(err)
	}
}

// Safeguard: A service that rejects its new files gets the previous ones back.
func TestRejectedChangeIsTakenBack(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*rig)
		jobs   string
	}{
		// Each job runs twice: it fails with the new files, and is repeated with the restored files.
		"reload":  {func(r *rig) { r.setFiles("/etc/site", "typo", "/etc/port", "80") }, "reload web, reload web"},
		"restart": {func(r *rig) { r.setFiles("/etc/site", "b", "/etc/port", "typo") }, "restart web, restart web"},
		"unit":    {func(r *rig) { r.pool.Services[0].Override = new("typo") }, "restart web, restart web"},
		"removal": {func(r *rig) { r.setFiles("/etc/port", "80"); r.pool.Services[0].ReloadOn = nil }, "reload web, reload web"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newValidatingRig(t)
			c.change(r)
			r.expectRollback(c.jobs)
			// The rejected change is not tried again, even after a crash, until an operator requests a retry.
			r.expectRollback("")
			r.crash()
			r.expectRollback("start web")
			r.retries++
			r.expectRollback(c.jobs)
			// Reverting the manifest clears the failure without touching the unit.
			r.pool = newWebRig(t).pool
			r.expectSuccess("")
		})
	}
}

func TestRejectedLineIsTakenBackWithItsRecord(t *testing.T) {
	r := newRig(t, &agentv1.Service{Name: "web.service", ReloadOn: []string{"/etc/site"}})
	r.host.Units = validatingUnits{r.units, r}
	hosttest.Write(t, r.host, "etc/site", "packaged\n")
	for _, step := range [][2]string{{"first", "start web"}, {"typo", "reload web, reload web"}, {"second", "reload web"}} {
		parts := &agentv1.Parts{Parts: []*agentv1.Part{{Line: step[0]}}}
		r.pool.Files = []*agentv1.File{{Path: "/etc/site", Source: &agentv1.File_Parts{Parts: parts}}}
		r.convergeExpectingJobs(step[1])
	}
	if got := r.read("/etc/site"); got != "packaged\nsecond\n" {
		t.Errorf("got %q, want only the newest line added", got)
	}
}

func TestNoRestartIntoAFileThatAReloadRejected(t *testing.T) {
	r := newValidatingRig(t)
	r.setFiles("/etc/site", "typo", "/etc/port", "80")
	r.expectRollback("reload web, reload web")
	// The new port needs a restart, but a reload first shows that /etc/site is still invalid, so the working service is not stopped.
	r.setFiles("/etc/site", "typo", "/etc/port", "81")
	r.expectRollback("reload web, reload web")
	r.setFiles("/etc/site", "b", "/etc/port", "81")
	r.expectSuccess("restart web")
}

func TestAcceptedFilesAreKeptAgainstDrift(t *testing.T) {
	r := newValidatingRig(t)
	r.setFiles("/etc/site", "typo", "/etc/port", "80")
	r.expectRollback("reload web, reload web")
	hosttest.Write(t, r.host, "etc/site", "by hand")
	r.expectRollback("reload web")
}

// Safeguard: Previous files are not restored once a command has run.
func TestNoFallBackPastACommand(t *testing.T) {
	r := newValidatingRig(t)
	r.pool.Commands = []*agentv1.Command{{Name: "migrate", Before: []string{"web.service"}}}
	hosttest.Write(t, r.host, "var/lib/provisionr-agent/commands/migrate.ran", "1")
	r.setFiles("/etc/site", "a", "/etc/port", "typo")
	if r.convergeExpectingJobs("restart web"); r.read("/etc/port") != "typo" {
		t.Error("the earlier file is back, although the data may have changed")
	}
}

// A crash loop one second after the port changed rolls it back to 80. A crash loop after 130 seconds does not.
func TestOnlyAnEarlyCrashLoopIsBlamedOnTheFiles(t *testing.T) {
	for ran, want := range map[time.Duration]string{time.Second: "80", 130 * time.Second: "81"} {
		synctest.Test(t, func(t *testing.T) {
			r := newValidatingRig(t)
			r.monitor = r.state().Monitor(&r.host)
			r.setFiles("/etc/site", "a", "/etc/port", "81")
			r.expectSuccess("restart web")
			time.Sleep(ran)
			r.editUnit("web.service", func(d *host.Detail) { d.Restarts = 2 })
			if err := r.resources()[3].Apply(t.Context()); r.read("/etc/port") != want {
				t.Errorf("after %s: got %q, %v, want %s", ran, r.read("/etc/port"), err, want)
			}
		})
	}
}

// The rollback copies still exist one minute after a successful change, and are deleted after two.
func TestEarlierFilesAreNotKeptForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWebRig(t)
		r.setFiles("/etc/site", "b", "/etc/port", "80")
		r.expectSuccess("reload web")
		for _, want := range []bool{true, false} {
			time.Sleep(time.Minute)
			err := service.Prune(&r.host)
			if kept := r.read("/var/lib/provisionr-agent/trials/web.service") != ""; err != nil || kept != want {
				t.Errorf("kept: %v, %v, want %v", kept, err, want)
			}
		}
	})
}

// failingCommands fails every command.
type failingCommands struct{}

func (failingCommands) Run(context.Context, host.Command) (host.Result, error) {
	return host.Result{Exit: 1, Stderr: []byte("bind() failed\n")}, nil
}

func TestReloadThatIsNotConfirmedIsTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWebRig(t)
		r.host.Commands, r.pool.Services[0].Confirm = failingCommands{}, "ask"
		r.setFiles("/etc/site", "b", "/etc/port", "80")
		r.expectRollback("reload web, reload web")
		if err := r.convergeExpectingJobs("").Err(); !strings.HasSuffix(err.Error(), "has not taken its new files: bind() failed") {
			t.Errorf("got %v, want the command's output", err)
		}
	})
}

func TestProofSaysThatNothingConfirmedTheReloadOfAnEarlierAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWebRig(t)
		r.restartsForbidden = false
		r.commands.Answer("sh", "")
		noted := func(run *converge.Run) bool {
			round := &prove.Round{
				Prover: &prove.Prover{Config: prove.Config{Host: &r.host}}, State: r.state(),
				Run: func() (*converge.Run, error) { return run, nil },
			}
			return strings.Contains(service.Kind(nil).Proofs[0].Judge(t.Context(), round).Remedy, "`confirm`")
		}
		got := []bool{noted(r.convergeExpectingJobs(""))}
		d, _ := r.units.Inspect(t.Context(), "web.service")
		hosttest.Write(t, r.host, "/var/lib/provisionr-agent/unconfirmed/web.service", d.Invocation)
		got = append(got, noted(r.convergeExpectingJobs("")))
		r.pool.Services[0].Confirm = "ask"
		if got = append(got, noted(r.convergeExpectingJobs("reload web"))); !slices.Equal(got, []bool{false, true, false}) {
			t.Errorf("advice after a start, a reload and a confirmed reload = %v, want false, true, false", got)
		}
	})
}

func TestAnotherModeIsReloadedAndTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWebRig(t)
		r.host.Commands, r.pool.Services[0].Confirm, r.pool.Files[0].Mode = failingCommands{}, "ask", 0o600
		r.expectRollback("reload web, reload web")
		if info, err := os.Stat(r.host.Root + "/etc/site"); err != nil || info.Mode() != 0o644 {
			t.Errorf("got %v, %v, want the earlier mode", info, err)
		}
	})
}

// autoRestartingUnits is like validatingUnits, but restarts a failed unit by itself as soon as its files are valid.
type autoRestartingUnits struct{ validatingUnits }

func (e autoRestartingUnits) Inspect(ctx context.Context, name string) (host.Detail, error) {
	d, err := e.Units.Inspect(ctx, name)
	if d.Active == "failed" && e.validate() == nil {
		next := d
		next.Active, next.Sub, next.Invocation, next.Since = "active", "running", "by systemd", time.Now()
		e.SetDetail(name, next)
	}
	return d, err
}

func TestUnitThatCameBackByItselfIsNotRestarted(t *testing.T) {
	r := newValidatingRig(t)
	r.host.Units = autoRestartingUnits{validatingUnits{r.units, r}}
	r.setFiles("/etc/site", "a", "/etc/port", "typo")
	r.expectRollback("restart web")
	r.expectRollback("")
}

func TestSystemdStartsNoRunWhileFilesAreRestored(t *testing.T) {
	for name, momentOfLoop := range map[string]func(*host.Detail){
		"waiting":             func(d *host.Detail) { d.Active, d.Sub = "activating", "auto-restart" },
		"queued":              func(d *host.Detail) { d.Active, d.Sub, d.Queued = "inactive", "dead", true },
		"running":             func(*host.Detail) {},
		"running with a part": func(d *host.Detail) { d.Parts = []string{"part.service"} },
	} {
		t.Run(name, func(t *testing.T) {
			r := newValidatingRig(t)
			r.units.SetDetail("part.service", host.Detail{Unit: host.Unit{Load: "loaded", Active: "active", Sub: "running"}})
			r.monitor = r.state().Monitor(&r.host)
			r.setFiles("/etc/site", "a", "/etc/port", "81")
			r.expectSuccess("restart web")
			r.editUnit("web.service", func(d *host.Detail) { d.Restarts, d.Since = 3, time.Now() })
			r.editUnit("web.service", momentOfLoop)
			if _, err := r.monitor.Look(t.Context(), "web.service"); err != nil {
				t.Fatal(err)
			}
			r.expectRollback("stop web, start web")
		})
	}
}
