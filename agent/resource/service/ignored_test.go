package service_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// newTypoRig returns a machine whose service web runs, and whose systemd ignores the second line of every file from now on.
func newTypoRig(t *testing.T) *rig {
	r := newRig(t, &agentv1.Service{Name: "web.service", Content: new("[Service]\nUser=app\n")})
	r.commands.Answer("systemd-analyze", "")
	r.convergeExpectingJobs("start web")
	r.commands.On("systemd-analyze", func(c hosttest.Call) (host.Result, error) {
		words := strings.Fields(c.Line)
		return host.Result{Stderr: []byte(words[len(words)-1] + ":2: Unknown key 'Usr' in section [Service], ignoring.\n")}, nil
	})
	return r
}

func wantTypoQuoted(t *testing.T, err error) {
	t.Helper()
	if want := "line 2, `Usr=app`: Unknown key 'Usr'"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

// Safeguard: No service starts or restarts with a line that systemd ignores.
func TestIgnoredLineIsRefusedAndACrashedUnitStillStarts(t *testing.T) {
	r := newTypoRig(t)
	r.pool.Services[0].Content = new("[Service]\nUsr=app\n")
	wantTypoQuoted(t, r.convergeExpectingJobs("").Err())
	r.editUnit("web.service", func(d *host.Detail) { d.Active = "inactive" })
	wantTypoQuoted(t, r.convergeExpectingJobs("start web").Err())
	if got, _ := r.host.ReadFile("/etc/systemd/system/web.service"); strings.Contains(string(got), "Usr") {
		t.Errorf("the unit was written: %s", got)
	}
}

func TestIgnoredLineInADropInUnderFilesIsRefused(t *testing.T) {
	r := newTypoRig(t)
	r.setFiles("/etc/systemd/system/web.service.d/a.conf", "[Service]\nUsr=app\n")
	wantTypoQuoted(t, r.convergeExpectingJobs("").Err())
}
