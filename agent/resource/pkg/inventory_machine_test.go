//go:build machine

package pkg

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/host/scratch"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const advisory = `<updates><update type="security"><id>TEST-1</id><pkglist><collection>
<package name="one-libs" epoch="1" version="1.10" release="1" arch="noarch"/></collection></pkglist></update></updates>`

// TestDnfUpdates lists pending updates with the real dnf, with fresh, old and missing package lists. Listing must not change any file.
func TestDnfUpdates(t *testing.T) {
	a := newArchive(t)
	a.spec = "Epoch: 1\n" + spec + "%%package libs\nSummary: Libraries\n%%description libs\n%%files libs\n"
	a.build([2]string{"one", "1.9"}, [2]string{"one", "1.10"}, [2]string{"one", "1.11"})
	mirror := httptest.NewServer(http.FileServer(http.Dir(a.dir + "/repo")))
	defer mirror.Close()
	h := a.root(a.key)
	h.Scratch = scratch.Run
	t.Cleanup(func() {
		// The copies leave their empty mount point.
		os.Remove("/run/provisionr-agent/scratch")
		os.Remove("/run/provisionr-agent")
	})
	write := func(name, content string) {
		if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write(a.dir+"/updateinfo.xml", advisory)
	run(t, "modifyrepo_c", a.dir+"/updateinfo.xml", a.dir+"/repo/repodata")
	write(h.Root+"/etc/yum.repos.d/own.repo", "[own]\nname=own\ngpgcheck=0\nskip_if_unavailable=1\nbaseurl="+mirror.URL+"\n")
	d, u := &dnf{host: h, limits: defaultLimits}, NewUpdates(h)
	runDnf := func(args ...string) {
		if err := d.run(t.Context(), "run dnf", d.args(args...)); err != nil {
			t.Fatal(err)
		}
	}
	listUpdates := func(q *agentv1.ListUpdates) *agentv1.UpdateList {
		t.Helper()
		var everything []string
		for depth := range 8 {
			everything = append(everything, strings.Repeat("/*", depth))
		}
		before := fingerprint(h, everything)
		list, err := u.List(t.Context(), "fedora", q)
		if err != nil || fingerprint(h, everything) != before {
			t.Fatalf("asking failed or changed a file: %v", err)
		}
		return list
	}
	runDnf("install", "one-1.9", "one-libs-1.9")
	var versions Versions
	err := versions.Refresh(t.Context(), fedora(&agentv1.Package{Name: "one"}), h)
	if got, _ := versions.Get(); err != nil || len(got) != 1 || got["one"] != "1:1.9-1" {
		t.Errorf("versions = %v, %v, want only one 1:1.9-1", got, err)
	}
	// The package one is excluded from upgrades, and only one-libs has a security advisory.
	write(h.Root+dnfConf, withHolds("", []string{"one"}))
	expectUpdates(t, listUpdates(nil),
		pendingUpdate{Name: "one", Available: "1:1.11-1", Held: true},
		pendingUpdate{Name: "one-libs", Available: "1:1.11-1", Security: true})

	run(t, "find", h.Root+"/var/cache", "-exec", "touch", "-d", "9 days ago", "{}", "+")
	if list := listUpdates(nil); list.ListsAge.AsDuration() < 8*24*time.Hour {
		t.Errorf("with old lists: %v, want an age of over 8 days", list)
	}
	runDnf("makecache")
	if list := listUpdates(nil); list.ListsAge == nil || list.ListsAge.AsDuration() > time.Hour {
		t.Errorf("with lists that were found current: %v, want an age of under an hour", list)
	}
	runDnf("clean", "all")
	if list := listUpdates(&agentv1.ListUpdates{Package: "one", OlderThan: "1.10"}); list.Older != 2 || list.Error == "" || list.ListsAge != nil {
		t.Errorf("without lists: %v, want 2 older packages, an error and no age", list)
	}
}
