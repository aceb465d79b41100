package service_test

import (
	"crypto/sha256"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestFailedDownloadLeavesTheOldVersionInService(t *testing.T) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("app-1")) }))
	defer site.Close()
	r := newRig(t, &agentv1.Service{Name: "app.service"})
	r.fetches = true
	release := func(name string) {
		sum := sha256.Sum256([]byte(name))
		r.pool.Downloads = []*agentv1.Download{{Path: "/opt/" + name, Urls: []string{site.URL}, Sha256: sum[:]}}
		r.pool.Files = []*agentv1.File{{Path: "/opt/app", Source: &agentv1.File_Link{Link: name}}}
		r.pool.Services[0].Content = new("[Service]\nExecStart=/opt/" + name + "\n")
	}
	release("app-1")
	r.convergeExpectingJobs("start app")

	// The next release cannot be downloaded, and the service stops. It must be started again with the old release.
	site.Close()
	release("app-2")
	r.editUnit("app.service", func(d *host.Detail) { d.Active = "inactive" })
	r.convergeExpectingJobs("start app")
	for _, path := range []string{"/opt/app-1", "/opt/app", "/etc/systemd/system/app.service"} {
		if got, err := r.host.ReadFile(path); !strings.Contains(string(got), "app-1") {
			t.Errorf("%s is no longer that of the old version: %q, %v", path, got, err)
		}
	}
}
