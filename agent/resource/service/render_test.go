package service_test

import (
	"strings"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestRenderedUnitRestartsWhenItsTextChanges(t *testing.T) {
	app := unitWith("app.service", "Description={{ .Machine.Name }} {{ .Vars.port }}")
	app.Render = true
	r := newRig(t, app)
	r.pool.Variables = map[string]string{"port": "80"}
	r.convergeExpectingJobs("start app")
	if got, _ := r.host.ReadFile("/etc/systemd/system/app.service"); !strings.HasSuffix(string(got), "=web-1 80\n") {
		t.Errorf("got %q, want the name and the port", got)
	}
	r.pool.Variables["other"] = "x"
	r.convergeExpectingJobs("")
	r.pool.Variables["port"] = "81"
	r.convergeExpectingJobs("restart app")
}

// An index out of range fails, and secrets are rejected because unit files are world-readable. Other services must still start.
func TestUnitThatCannotBeRenderedIsLeftAlone(t *testing.T) {
	for _, line := range []string{`{{ index .Pool.Members 3 }}`, `{{ secret "token" }}`} {
		app := unitWith("app.service", line)
		app.Render = true
		if err := newRig(t, app, &agentv1.Service{Name: "other.service"}).convergeExpectingJobs("start other").Err(); err == nil {
			t.Errorf("%s: got no failure", line)
		}
	}
}
