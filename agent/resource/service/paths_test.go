package service_test

import (
	"os"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A newer release may watch paths that an older one did not, and lists them in AlsoRestartOn and AlsoReloadOn. Starting to watch the
// link /etc/on must not restart the service, but changing or removing the link must. It points to a file or to a directory.
func TestNewlyCoveredLinkRestartsOnlyWhenItChanges(t *testing.T) {
	for _, targets := range [][2]string{{"../v1/site", "../v2/site"}, {"../v1", "../v2"}} {
		r := newWebRig(t)
		hosttest.Write(t, r.host, "/v1/site", "")
		hosttest.Write(t, r.host, "/v2/site", "")
		if err := os.Symlink(targets[0], r.host.Root+"/etc/on"); err != nil {
			t.Fatal(err)
		}
		expectJobsOncePermitted := func(want string) {
			t.Helper()
			r.restartsForbidden = true
			r.convergeExpectingJobs("")
			r.restartsForbidden = false
			r.convergeExpectingJobs(want)
		}
		// Start to watch the existing link.
		link, web := &agentv1.File_Link{Link: targets[0]}, r.pool.Services[0]
		r.pool.Files = append(r.pool.Files, &agentv1.File{Path: "/etc/on", Source: link})
		web.RestartOn, web.AlsoRestartOn = []string{"/etc/port", "/etc/on"}, []string{"/etc/on"}
		web.ReloadOn, web.AlsoReloadOn = []string{"/etc/site", "/v1/site"}, []string{"/v1/site"}
		expectJobsOncePermitted("")
		// Change its target.
		link.Link = targets[1]
		expectJobsOncePermitted("restart web")
		// Remove it from the manifest.
		r.pool.Files, web.RestartOn, web.AlsoRestartOn = r.pool.Files[:2], web.RestartOn[:1], nil
		expectJobsOncePermitted("restart web")
	}
}

// A changed download restarts the service only if the service's validate command succeeds.
func TestValidateGuardsDownloads(t *testing.T) {
	r := newRig(t, &agentv1.Service{Name: "web.service", RestartOn: []string{"/jar"}, Validate: "check"})
	r.pool.Downloads = []*agentv1.Download{{Path: "/jar"}}
	r.host.Scratch = func(f func() error) error { return f() }
	validateResult := host.Result{Exit: 1}
	r.commands.On("sh", func(hosttest.Call) (host.Result, error) { return validateResult, nil })
	r.convergeExpectingJobs("start web")
	hosttest.Write(t, r.host, "/jar", "2")
	if run := r.convergeExpectingJobs(""); !run.Outcomes[0].Refused() {
		t.Errorf("got %v, want a refusal", run.Err())
	}
	validateResult.Exit = 0
	r.convergeExpectingJobs("restart web")
}
