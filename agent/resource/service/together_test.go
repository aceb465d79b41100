package service_test

import (
	"crypto/sha256"
	"net/http"
	"net/http/httptest"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// newTrioRig returns a machine on which db starts before web, and app after it. Only web rejects files.
func newTrioRig(t *testing.T) *rig {
	r := newRig(t,
		&agentv1.Service{Name: "db.service", RestartOn: []string{"/etc/db"}},
		&agentv1.Service{Name: "web.service", RestartOn: []string{"/etc/port", "/etc/site"}},
		&agentv1.Service{Name: "app.service", RestartOn: []string{"/etc/app"}})
	r.host.Units = validatingUnits{r.units, r}
	r.setFiles("/etc/site", "a", "/etc/port", "80", "/etc/db", "1", "/etc/app", "1", "/srv/old/page", "1", "/etc/allowed", "1")
	r.expectSuccess("start db, start web, start app")
	return r
}

// Safeguard: The services of one change get their previous files back together.
func TestOtherServicesAreTakenBackToo(t *testing.T) {
	r := newTrioRig(t)
	r.setFiles("/etc/site", "a", "/etc/port", "typo", "/etc/db", "2", "/etc/app", "2")
	// app never gets its new file, and db is restarted with its old one within the same run.
	r.convergeExpectingJobs("restart db, restart web, restart web, restart db")
	r.convergeExpectingJobs("")
	if got := r.read("/etc/db") + r.read("/etc/app"); got != "11" {
		t.Errorf("the files of db and app have %q, want 11", got)
	}
	r.setFiles("/etc/site", "a", "/etc/port", "81", "/etc/db", "2", "/etc/app", "2")
	r.expectSuccess("restart db, restart web, restart app")
}

func TestLaterServiceDoesNotGetItsPartOfARejectedChange(t *testing.T) {
	r := newTrioRig(t)
	r.pool.Files[1].Source = &agentv1.File_Content{Content: []byte("typo")}
	r.pool.Services[2].Override = new("[Service]\nEnvironment=PORT=2\n")
	r.convergeExpectingJobs("restart web, restart web")
	if got := r.read("/etc/systemd/system/app.service.d/60-provisionr.conf"); got != "" {
		t.Errorf("app has the drop-in %q", got)
	}
}

func TestEarlierChangeOfAnotherServiceStays(t *testing.T) {
	r := newTrioRig(t)
	r.setFiles("/etc/site", "a", "/etc/port", "80", "/etc/db", "2", "/etc/app", "1")
	r.expectSuccess("restart db")
	r.setFiles("/etc/site", "a", "/etc/port", "typo", "/etc/db", "2", "/etc/app", "1")
	r.convergeExpectingJobs("restart web, restart web")
}

func TestContentIsTakenBackButOtherFilesAreNot(t *testing.T) {
	r := newTrioRig(t)
	r.setFiles("/etc/site", "a", "/etc/port", "typo", "/etc/db", "1", "/etc/app", "1", "/srv/new/page", "2")
	r.convergeExpectingJobs("restart web, restart web")
	r.convergeExpectingJobs("")
	if old, added, other := r.read("/srv/old/page"), r.read("/srv/new/page"), r.read("/etc/allowed"); old != "1" || added+other != "" {
		t.Errorf("the old page has %q, the new one %q and the removed file %q; want only the old page", old, added, other)
	}
}

func TestDownloadedContentIsRemovedOnlyOnceTheChangeIsAccepted(t *testing.T) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("page")) }))
	defer site.Close()
	r, sum := newValidatingRig(t), sha256.Sum256([]byte("page"))
	r.fetches, r.pool.Downloads = true, []*agentv1.Download{{Path: "/srv/old/page", Urls: []string{site.URL}, Sha256: sum[:]}}
	r.expectSuccess("")
	r.pool.Downloads = nil
	for _, step := range [][3]string{{"typo", "restart web, restart web", "page"}, {"81", "restart web", ""}} {
		r.setFiles("/etc/site", "a", "/etc/port", step[0])
		if r.convergeExpectingJobs(step[1]); r.read("/srv/old/page") != step[2] {
			t.Errorf("with the port %s, the old download has %q, want %q", step[0], r.read("/srv/old/page"), step[2])
		}
	}
}

func TestOldContentStaysWhileTheRestartWaits(t *testing.T) {
	r := newTrioRig(t)
	r.setFiles("/etc/site", "a", "/etc/port", "81", "/etc/db", "1", "/etc/app", "1", "/srv/new/page", "2")
	r.restartsForbidden = true
	if r.convergeExpectingJobs(""); r.read("/srv/old/page") != "1" {
		t.Error("the page that web serves is gone before its restart")
	}
	r.restartsForbidden = false
	if r.expectSuccess("restart web"); r.read("/srv/old/page") != "" {
		t.Error("the old page is still there")
	}
}
