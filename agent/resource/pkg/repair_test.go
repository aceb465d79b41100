package pkg

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

const other = "\nPackage: other\nStatus: install ok installed\nVersion: 1\n"

// Each case maps the record of an unsynced transaction to the expected repair. A record from an earlier boot means a power cut, so all
// packages that the transaction unpacked are reinstalled. Otherwise only the half-installed package is.
func TestPowerCutJournal(t *testing.T) {
	const had = `"had":{"nano":"7.2-1","upgraded":"1"}`
	for note, want := range map[string]string{
		`{"boot":"before",` + had + `}`: "--configure -a; install upgraded new held=1 half",
		`{"boot":"now",` + had + `}`:    "--configure -a; install half",
		// Older agents recorded the start time instead of the previous versions ("had"). Packages unpacked after that time are
		// reinstalled.
		`{"boot":"before","began":"2020-01-01T00:00:00Z"}`: "--configure -a; install nano upgraded new held=1 half",
		`{"boot":"before","began":"2100-01-01T00:00:00Z"}`: "--configure -a; install half",
	} {
		m := newMachine(t)
		m.write(bootIDPath, "now\n")
		m.write(unsyncedPath, note)
		var answer strings.Builder
		for _, p := range []string{"nano 7.2-1 install installed", "upgraded 2 install installed", "new 1 install unpacked", "held 1 hold installed",
			"half 1 install half-installed", "gone 1 deinstall config-files"} {
			name, _, _ := strings.Cut(p, " ")
			answer.WriteString(name + "\t" + strings.ReplaceAll(p, " ", "\t") + "\t\r")
			m.write(infoDir+"/"+name+".list", "/.\n")
		}
		m.fakeOutput(answer.String())
		m.commands.Answer("dpkg", "")
		m.commands.Answer("apt-get", "")
		r := m.resource("nano")
		if d, err := r.Check(t.Context()); err != nil || d.Diff != "a package transaction was interrupted" {
			t.Errorf("%s: Check before Apply = %q, %v, want an interrupted transaction", note, d.Diff, err)
		}
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("%s: Check after Apply = %q, %v, want no diff", note, d.Diff, err)
		}
		if got := strings.Join(m.commandsRun(), "; "); got != want {
			t.Errorf("%s: ran %q, want %q", note, got, want)
		}
	}
}

// An older agent turned off man-db's indexing during a transaction, and left the marker manDBSaved. Apply turns it back on.
func TestManIndexThatAnEarlierAgentPutOffReturns(t *testing.T) {
	m := newMachine(t)
	m.write(manDBSaved, "")
	if err := m.resource("vim").Apply(t.Context()); err != nil || !conffile.Exists(&m.host, manDBFlag) || conffile.Exists(&m.host, manDBSaved) {
		t.Errorf("Apply = %v, want success and man-db's flag restored", err)
	}
}

const (
	dpkgDir     = "/var/lib/dpkg"
	pendingPath = triggersDir + "/Unincorp"
)

// earlierJournal returns the journal that an earlier agent wrote, in another boot, before it installed packages without any sync.
func earlierJournal(t *testing.T, h *host.Host, targets, packages []string) []byte {
	t.Helper()
	names := []string{statusPath, dpkgDir + "/diversions", dpkgDir + "/statoverride"}
	for _, dir := range []string{triggersDir, alternativesDir} {
		found, err := conffile.List(h, dir, "*")
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range found {
			names = append(names, dir+"/"+name)
		}
	}
	var before []converge.SavedFile
	for _, name := range names {
		saved, err := conffile.Save(h, name)
		if err != nil {
			t.Fatal(err)
		}
		before = append(before, saved)
	}
	content, err := json.Marshal(map[string]any{"boot": "another", "began": time.Now(), "targets": targets, "packages": packages, "before": before})
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// TestTorn corrupts dpkg's database in the ways that a power cut could during an older agent's transaction. The saved database must be
// restored, and the packages installed again. The content "gone" deletes a file.
func TestTorn(t *testing.T) {
	const added = "\nPackage: vim\nStatus: install ok installed\nVersion: 1\n"
	before := map[string]string{
		statusPath: statusFile, dpkgDir + "/diversions": "/a\n/a.real\nx\n", triggersDir + "/File": "/usr/lib libc\n", alternativesDir + "/editor": "auto\n/usr/bin/editor\n",
	}
	after := map[string]string{
		statusPath: statusFile + added, triggersDir + "/File": "/usr/lib libc\n/usr/share vim\n", triggersDir + "/of-vim": "vim\n", pendingPath: "", updatesPath + "/0001": "Package: vim\nStatus: install ok installed\n",
		alternativesDir + "/vi": "auto\n/usr/bin/vi\n", infoDir + "/vim.list": "/.\n/usr/bin/vim\n", infoDir + "/vim.postinst": "#!/bin/sh\n", infoDir + "/vim:amd64.md5sums": "",
		infoDir + "/vim.tiny.list": "/.\n", infoDir + "/vim-runtime.list": "/.\n",
	}
	for _, c := range []struct {
		name, file, content string
		rolledBack          bool
	}{
		{"intact", "", "", true},
		// Somebody has used the database since the power cut, so restoring the saved copy would lose their changes.
		{"a package installed since", statusPath, statusFile + added + other, false},
		{"a package upgraded since", statusPath, strings.Replace(statusFile, "7.2-1", "7.2-2", 1) + added, false},
		{"status emptied", statusPath, "", true},
		{"status zeroed", statusPath, strings.Repeat("\x00", 500), true},
		{"status cut in a line", statusPath, statusFile[:100], true},
		{"status cut after a package", statusPath, strings.SplitAfter(statusFile, "\n\n")[0], true},
		{"update emptied", updatesPath + "/0001", "", true},
		{"update zeroed", updatesPath + "/0001", "\x00\x00", true},
		{"files emptied", infoDir + "/vim.list", "", true},
		{"files cut", infoDir + "/vim.list", "/.\n/usr/b", true},
		{"files gone", infoDir + "/vim.list", "gone", true},
		{"script zeroed", infoDir + "/vim.postinst", "\x00\x00", true},
		{"diversions emptied", dpkgDir + "/diversions", "", true},
		{"triggers gone", triggersDir + "/File", "gone", true},
		{"alternative zeroed", alternativesDir + "/editor", "\x00", true},
		{"pending triggers emptied", pendingPath, "", true},
		{"another package's", infoDir + "/vim-runtime.list", "", true},
	} {
		// Each case syncs the file system, so a quick run has only one case of each kind.
		if !depth.Full() && !slices.Contains([]string{"a package installed since", "status zeroed", "alternative zeroed"}, c.name) {
			continue
		}
		m := newMachine(t)
		for name, content := range before {
			m.write(name, content)
		}
		m.write(unsyncedPath, string(earlierJournal(t, &m.host, []string{"vim"}, []string{"vim"})))
		for name, content := range after {
			m.write(name, content)
		}
		switch c.content {
		case "gone":
			if err := os.Remove(m.path(c.file)); err != nil {
				t.Fatal(err)
			}
		default:
			if c.file != "" {
				m.write(c.file, c.content)
			}
		}
		m.commands.On("dpkg", func(hosttest.Call) (host.Result, error) { return host.Result{}, os.RemoveAll(m.path(updatesPath)) })
		m.commands.On("apt-get", func(hosttest.Call) (host.Result, error) {
			for name, content := range before {
				if diff := cmp.Diff(content, m.read(name)); diff != "" {
					t.Errorf("%s: %s: %s", c.name, name, diff)
				}
			}
			for name := range after {
				_, err := os.Stat(m.path(name))
				_, was := before[name]
				if stays := was || name == alternativesDir+"/vi" || strings.Contains(name, "vim.tiny") || strings.Contains(name, "-runtime"); (err == nil) != stays {
					t.Errorf("%s: %s: %v, want it to exist: %t", c.name, name, err, stays)
				}
			}
			m.write(infoDir+"/vim.list", "/.\n")
			m.write(statusPath, statusFile+added)
			return host.Result{}, nil
		})
		if err := m.resource("vim").Apply(t.Context()); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		if got := strings.Join(m.commandsRun(), "; "); got != map[bool]string{true: "install vim; --configure -a", false: "--configure -a"}[c.rolledBack] {
			t.Errorf("%s: ran %q, want a rollback: %t", c.name, got, c.rolledBack)
		}
		if d, err := m.resource("vim").Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("%s: Check after Apply = %q, %v, want no diff", c.name, d.Diff, err)
		}
	}
}
