package download

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestForeignFilesAreNeverReplacedOrRemoved(t *testing.T) {
	h, _, _ := hosttest.New(t)
	archive := tarOf(t, validMembers...)
	s := newSite(t, map[string][]byte{"/a": archive, "/broken": []byte("no archive")})
	write := func(name string) {
		t.Helper()
		if err := errors.Join(h.MkdirAll(filepath.Dir(name), 0o755), h.WriteFile(name, []byte("theirs"), host.Attributes{})); err != nil {
			t.Fatal(err)
		}
	}
	// Put a file in the directory's place, and next to it files whose names resemble the agent's temporary files.
	write("/opt/app")
	for _, beside := range []string{"/opt/.app.backup.tar", "/opt/.app.1.old", "/opt/.app.2024.part"} {
		write(beside)
	}
	d := newDownload(t, &h, &agentv1.Download{Path: "/opt/app", Urls: []string{s.URL + "/a"}, Sha256: sum(archive), Extract: true})
	if _, err := d.Check(t.Context()); !errs.Is(err, errs.Conflict) {
		t.Errorf("with a file at the path: %v, want Conflict", err)
	}
	if err := h.Remove("/opt/app"); err != nil {
		t.Fatal(err)
	}
	write("/opt/.app.0123456789ab.part")
	mustConverge(t, d)
	names, err := os.ReadDir(filepath.Join(h.Root, "opt"))
	if err != nil || len(names) != 4 {
		t.Errorf("directory = %v, %v; want the download and the three foreign files", names, err)
	}
	// A download that failed to unpack does not own a directory that somebody creates there later.
	d = newDownload(t, &h, &agentv1.Download{Path: "/opt/other", Urls: []string{s.URL + "/broken"}, Sha256: sum([]byte("no archive")), Extract: true})
	if err := d.Apply(t.Context()); !errs.Is(err, errs.Denied) {
		t.Fatal(err)
	}
	write("/opt/other/data")
	if _, err := d.Check(t.Context()); !errs.Is(err, errs.Conflict) {
		t.Errorf("with a foreign directory: %v, want Conflict", err)
	}
	// Apply refuses too, in case the directory appeared after Check.
	d = newDownload(t, &h, &agentv1.Download{Path: "/opt/other", Urls: []string{s.URL + "/a"}, Sha256: sum(archive), Extract: true})
	if err := d.Apply(t.Context()); !errs.Is(err, errs.Conflict) {
		t.Errorf("Apply = %v, want Conflict", err)
	}
	if b, err := h.ReadFile("/opt/other/data"); err != nil || string(b) != "theirs" {
		t.Errorf("foreign file = %q, %v; want theirs", b, err)
	}
}

func TestOriginalFileIsBackedUp(t *testing.T) {
	h, _, _ := hosttest.New(t)
	s := newSite(t, map[string][]byte{"/a": []byte("one"), "/b": []byte("two")})
	hosttest.Write(t, h, "usr/local/bin/tool", "theirs")
	for path, content := range map[string]string{"/a": "one", "/b": "two"} {
		mustConverge(t, newDownload(t, &h, &agentv1.Download{Path: "/usr/local/bin/tool", Urls: []string{s.URL + path}, Sha256: sum([]byte(content))}))
	}
	if b, err := h.ReadFile("/var/lib/provisionr-agent/before/usr/local/bin/tool~"); err != nil || string(b) != "theirs" {
		t.Errorf("backup = %q, %v; want theirs", b, err)
	}
}

// Safeguard: Removing a download from the manifest deletes only what the agent put there.
func TestWhatLeavesTheManifest(t *testing.T) {
	h, _, _ := hosttest.New(t)
	archive := tarOf(t, validMembers...)
	s := newSite(t, map[string][]byte{"/a": []byte("one"), "/tar": archive})
	hosttest.Write(t, h, "usr/local/bin/tool", "theirs")
	for _, path := range []string{"/usr/local/bin/tool", "/usr/local/bin/new"} {
		mustConverge(t, newDownload(t, &h, &agentv1.Download{Path: path, Urls: []string{s.URL + "/a"}, Sha256: sum([]byte("one"))}))
	}
	for _, path := range []string{"/opt/app", "/opt/used"} {
		mustConverge(t, newDownload(t, &h, &agentv1.Download{Path: path, Urls: []string{s.URL + "/tar"}, Sha256: sum(archive), Extract: true}))
	}
	hosttest.Write(t, h, "opt/used/data", "of people")
	for _, r := range New(&desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{}}, &h) {
		if d, err := r.Check(t.Context()); err != nil || d.Empty() {
			t.Errorf("%s before: %q, %v", r.Name(), d.Diff, err)
		}
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("%s after: %q, %v", r.Name(), d.Diff, err)
		}
	}
	// The replaced file is restored, the agent's own file and directory are gone (""), and the directory with added data stays.
	for name, want := range map[string]string{"usr/local/bin/tool": "theirs", "usr/local/bin/new": "", "opt/app": "", "opt/used/data": "of people"} {
		now, err := os.ReadFile(filepath.Join(h.Root, name))
		if string(now) != want || (want == "") != errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: %q, %v; want %q", name, now, err, want)
		}
	}
}

// archiveInPool adds a download of an archive to /opt/app to the pool, and returns its resource.
func archiveInPool(t *testing.T, h *host.Host, pool *agentv1.PoolComponent, members ...member) *download {
	archive := tarOf(t, members...)
	s := newSite(t, map[string][]byte{"/a": archive})
	pool.Downloads = []*agentv1.Download{{Path: "/opt/app", Urls: []string{s.URL + "/a"}, Sha256: sum(archive), Extract: true, Strip: 1}}
	newDownload(t, h, pool.Downloads[0]) // creates the owner
	return New(&desired.State{Pool: pool}, h)[0].(*download)
}

// Of the five files written into the unpacked directory, only bin/run is drift. The manifest manages three separately, and etc/stray is
// not in the archive.
func TestListedFilesInAnArchiveAreNotDrift(t *testing.T) {
	h, _, _ := hosttest.New(t)
	pool := &agentv1.PoolComponent{Files: []*agentv1.File{
		{Path: "/opt/app/lib/a"}, {Path: "/opt/app/etc/new/conf"}, {Path: "/opt/app/logs"},
	}}
	d := archiveInPool(t, &h, pool, validMembers[:3]...)
	mustConverge(t, d)
	for _, name := range []string{"lib/a", "etc/new/conf", "logs/today", "etc/stray", "bin/run"} {
		hosttest.Write(t, h, "/opt/app/"+name, "written")
	}
	if diff, err := d.Check(t.Context()); err != nil || diff.Diff != "bin/run: changed; repair keeps any other content in /opt/app.added-*" {
		t.Errorf("Check = %q, %v; want only bin/run changed", diff.Diff, err)
	}
}

// Safeguard: The agent does not replace a directory that contains a service's initialized data.
func TestDataInAnArchiveIsKept(t *testing.T) {
	const mount = "40 1 254:16 / /opt/app/my\\040data rw - ext4 /dev/vdb rw\n"
	for name, c := range map[string]struct {
		pool   *agentv1.PoolComponent
		mounts string
	}{
		"mounted":     {&agentv1.PoolComponent{}, mount},
		"initialized": {&agentv1.PoolComponent{Services: []*agentv1.Service{{Initialize: &agentv1.Initializer{Creates: "/opt/app/my data"}}}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h, _, _ := hosttest.New(t)
			mustConverge(t, archiveInPool(t, &h, c.pool, validMembers...))
			hosttest.Write(t, h, "/proc/1/mountinfo", c.mounts)
			hosttest.Write(t, h, "/opt/app/my data/db", "rows")
			if err := archiveInPool(t, &h, c.pool, validMembers[:3]...).Apply(t.Context()); !errs.Is(err, errs.Conflict) {
				t.Errorf("a new archive: %v, want Conflict", err)
			}
			if _, err := h.ReadFile("/opt/app/my data/db"); err != nil {
				t.Error(err)
			}
		})
	}
}

// Safeguard: Files that others added to an unpacked archive survive its replacement.
func TestReplacingAnArchiveLosesNoAddedFile(t *testing.T) {
	h, _, _ := hosttest.New(t)
	pool := &agentv1.PoolComponent{Files: []*agentv1.File{{Path: "/opt/app/lib"}, {Path: "/opt/app/var/data"}}}
	mustConverge(t, archiveInPool(t, &h, pool, validMembers...))
	added := []string{"lib/a", "lib/plugin", "var/data/db/rows", "bin/unlisted"}
	for _, name := range added {
		hosttest.Write(t, h, "/opt/app/"+name, "written")
	}
	// The second replacement must not take the added files for the archive's.
	mustConverge(t, archiveInPool(t, &h, pool, validMembers[:3]...))
	mustConverge(t, archiveInPool(t, &h, pool, validMembers...))
	for _, name := range added {
		if data, err := h.ReadFile("/opt/app/" + name); string(data) != "written" {
			t.Errorf("%s: %q, %v; want written", name, data, err)
		}
	}
	wantAside(t, h)
}
