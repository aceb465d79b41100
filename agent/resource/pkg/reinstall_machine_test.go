//go:build machine

package pkg

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/shipped"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// watchedApp is a machine with version 1 of the package app, which has an apt hold. Its postinst copies the package's files to /seen,
// to record what a restarted service would see.
type watchedApp struct {
	*reinstaller
	t       *testing.T
	host    host.Host
	state   *desired.State
	archive *hosttest.Archive
}

func newWatchedApp(t *testing.T) *watchedApp {
	m := &watchedApp{t: t, host: hosttest.Debian(t), state: &desired.State{Pool: &agentv1.PoolComponent{
		Packages: []*agentv1.Package{{Name: "app", Hold: true}, {Name: "chrony", Absent: true}},
	}}}
	files := map[string]string{"postinst": "cd /lib/app; cat $(ls | grep -v aside) >/seen", "/DEBIAN/conffiles": "/lib/app/conffile\n"}
	for name := range strings.FieldsSeq("command conffile data.json diverted earlier excluded.py main manifest unwanted") {
		files["/lib/app/"+name] = "shipped "
	}
	m.archive = hosttest.NewArchive(t, m.host.Root+"/archive")
	m.archive.Add("main", "app", "1", "", files)
	m.archive.Publish()
	hosttest.Write(t, m.host, "/etc/apt/sources.list", "deb [trusted=yes] file:/archive stable main\n")
	hosttest.Write(t, m.host, "/etc/dpkg/dpkg.cfg.d/small", "path-exclude=/lib/*.py\n")
	apply(t, &m.host, m.state)
	return m
}

func (m *watchedApp) sh(script string) string {
	return run(m.t, "chroot", m.host.Root, "sh", "-ec", "cd /lib/app; "+script)
}

// startAgent creates a new reinstaller, the resource that restores edited or deleted files of packages, and checks its first diff.
func (m *watchedApp) startAgent(wantDiff string) {
	m.t.Helper()
	m.reinstaller = newReinstaller(m.state, newPackages(m.state, &m.host, defaultLimits))[0].(*reinstaller)
	m.watch.Save()
	m.expectDiff(wantDiff)
}

func (m *watchedApp) expectDiff(want string) {
	m.t.Helper()
	if d, err := m.Check(m.t.Context()); err != nil || d.Diff != want {
		m.t.Fatalf("got %q, %v; want %q", d.Diff, err, want)
	}
}

func (m *watchedApp) mustRepair() {
	m.t.Helper()
	if err := m.vet(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	if err := m.Apply(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	m.expectDiff("")
}

func (m *watchedApp) expectUnrepaired(want string) {
	m.t.Helper()
	if got, err := shipped.Unrepaired(&m.host); err != nil || strings.Join(got, ", ") != want {
		m.t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// A repair restores the installed version 1 although version 2 is available, and is reported as an interruption of services.
func TestReinstallRestoresTheSameVersionInATurn(t *testing.T) {
	m := newWatchedApp(t)
	m.startAgent("")
	m.archive.Add("main", "app", "2", "", nil)
	m.archive.Publish()
	// Edit main without changing its size or mtime, only touch the file named command, and delete /opt/app.
	m.sh("apt-get update; cp -p main /was; printf 'changed ' >main; touch -r /was main command; rm /opt/app")
	m.startAgent("/lib/app/main of app was edited\n/opt/app of app was removed")
	if what, err := changetest.Interrupts(t.Context(), m); err != nil || !strings.HasPrefix(what, "reinstall app under") {
		t.Errorf("interrupts %q, %v, want a reinstallation of app", what, err)
	}
	m.mustRepair()
	if got := m.sh("cat main /opt/app; apt-mark showhold"); got != "shipped 1\napp\n" {
		t.Errorf("got %q, want the files of version 1 and the apt hold", got)
	}
}

// Only main is restored. Each other file is named after the reason why its change stays: it was made by a command that the agent ran,
// or before the agent started, or the file is a conffile, data, diverted or managed by the manifest.
func TestReinstallKeepsIntendedAndEarlierChanges(t *testing.T) {
	m := newWatchedApp(t)
	m.state.Pool.Files = []*agentv1.File{{Path: "/usr/lib/app/manifest"}}
	m.sh("printf 'earlier ' >earlier")
	m.startAgent("")
	m.sh("dpkg-divert --no-rename --divert /diverted /lib/app/diverted")
	m.sh(`for f in conffile data.json diverted main manifest; do printf "$f " >$f; done`)
	if err := shipped.Accepting(&m.host, func() error { m.sh("printf 'command ' >command; rm unwanted"); return nil }); err != nil {
		t.Fatal(err)
	}
	m.expectDiff("/lib/app/main of app was edited")
	m.mustRepair()
	const want = "command conffile data.json diverted earlier shipped manifest "
	if now, seen := m.sh("cat *"), m.sh("cat /seen"); now != want || seen != want {
		t.Errorf("the files have %q, and the script saw %q; want %q", now, seen, want)
	}
	m.expectUnrepaired("/lib/app/earlier of app was edited before the agent watched it")
}

func TestReinstallGivesUpAfterThreeRepairs(t *testing.T) {
	m := newWatchedApp(t)
	m.startAgent("")
	for range 3 {
		m.sh("echo >main")
		m.mustRepair()
	}
	m.sh("echo >main")
	m.expectDiff("")
	m.expectUnrepaired("/lib/app/main of app was edited again after each repair")
}

func TestReinstallCleansUpAfterACrash(t *testing.T) {
	m := newWatchedApp(t)
	m.startAgent("")
	if err := m.divert(t.Context(), "--add", "/opt/app"); err != nil {
		t.Fatal(err)
	}
	m.startAgent("a reinstallation was interrupted")
	m.mustRepair()
}

func TestReinstallNamesAWithdrawnVersion(t *testing.T) {
	m := newWatchedApp(t)
	m.startAgent("")
	m.sh("rm main; : >/etc/apt/sources.list")
	if err := m.vet(t.Context()); !errs.Is(err, errs.NotFound) || !strings.Contains(err.Error(), "no repository offers version 1") {
		t.Errorf("Vet = %v, want NotFound for version 1", err)
	}
}
