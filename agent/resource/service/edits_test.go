package service_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// edit changes a file by hand. It writes again until the file system, whose clock is coarse, dates the edit after the agent's last start.
func (r *rig) edit(path string) {
	r.t.Helper()
	for began := time.Now(); ; {
		hosttest.Write(r.t, r.host, path, "by hand")
		if info, err := os.Stat(filepath.Join(r.host.Root, path)); err != nil || info.ModTime().After(began) {
			return
		}
	}
}

// startByHand gives a unit a new run that the agent did not start.
func (r *rig) startByHand(unit, invocation string) {
	r.editUnit(unit, func(d *host.Detail) { d.Invocation, d.Configured = invocation, time.Now() })
}

// check checks all resources and applies nothing, as the agent does in a hold.
func (r *rig) check() {
	r.t.Helper()
	for _, resource := range r.resources() {
		if _, err := resource.Check(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
	}
}

func TestAServiceThatStartedWithAnEditRestartsInItsTurn(t *testing.T) {
	r := newWebRig(t)
	r.edit("etc/port")
	r.startByHand("web.service", "edited")
	if run := r.convergeExpectingJobs(""); run.Err() == nil {
		t.Error("the machine has converged, although the service runs with the edit")
	}
	if got, _ := r.host.ReadFile("/etc/port"); string(got) != "80" {
		t.Errorf("before the turn: got %q, want the file repaired", got)
	}
	r.restartsForbidden = false
	r.convergeExpectingJobs("restart web")
	r.convergeExpectingJobs("")
}

func TestAnEditThatWasLoadedAndUndoneByHandIsTakenBack(t *testing.T) {
	for _, c := range []struct{ path, content, want string }{{"etc/port", "80", "restart web"}, {"etc/site", "a", "reload web"}} {
		r := newWebRig(t)
		r.edit(c.path)
		r.startByHand("web.service", "edited")
		r.check()
		hosttest.Write(t, r.host, c.path, c.content)
		r.restartsForbidden = false
		r.convergeExpectingJobs(c.want)
		r.convergeExpectingJobs("")
	}
}

func TestAWrapperRestartsIfItsPartStartedWithAnEdit(t *testing.T) {
	r := newWebRig(t)
	r.editUnit("web.service", func(d *host.Detail) {
		d.Oneshot, d.Remains, d.Parts, d.Wants = true, true, []string{"web@1.service"}, []string{"web@1.service"}
	})
	r.units.Set("web@1.service", host.Unit{Load: "loaded", Active: "active", Sub: "running"})
	r.edit("etc/port")
	r.startByHand("web@1.service", "edited")
	r.restartsForbidden = false
	r.convergeExpectingJobs("restart web")
}

func TestAnEditThatNoRunningProcessHasLoadedRestartsNothing(t *testing.T) {
	for name, steps := range map[string]func(*rig){
		"edited after the start": func(r *rig) {
			r.startByHand("web.service", "before")
			r.check()
			r.edit("etc/port")
		},
		"undone and restarted by hand": func(r *rig) {
			r.edit("etc/port")
			r.startByHand("web.service", "edited")
			r.check()
			hosttest.Write(r.t, r.host, "etc/port", "80")
			r.startByHand("web.service", "undone")
		},
		"rewritten by the program during the agent's restart": func(r *rig) {
			r.edit("etc/port")
			r.startByHand("web.service", "agent")
			if err := starts.ClearEdits(r.t.Context(), &r.host, "web.service"); err != nil {
				r.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWebRig(t)
			steps(r)
			r.restartsForbidden = false
			r.convergeExpectingJobs("")
		})
	}
}
