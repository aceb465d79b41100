package file_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/need"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestOmittedModeKeepsTheOriginal(t *testing.T) {
	h, _, _ := hosttest.New(t)
	writeAccounts(t, h.Root)
	on := func(name string) string { return filepath.Join(h.Root, name) }
	hosttest.Write(t, h, "etc/app.conf", "theirs")
	if err := errors.Join(os.Chmod(on("etc/app.conf"), 0o640), os.MkdirAll(on("var/lib/db"), 0o700)); err != nil {
		t.Fatal(err)
	}
	list := file.New(state(
		&agentv1.File{Path: "/etc/app.conf", Source: &agentv1.File_Content{Content: []byte("ours")}},
		&agentv1.File{Path: "/var/lib/db", Source: &agentv1.File_Directory{Directory: true}},
		&agentv1.File{Path: "/etc/new", Source: &agentv1.File_Content{Content: []byte("ours")}},
	), &h)
	for _, r := range list {
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	modes := map[string]os.FileMode{"etc/app.conf": 0o640, "var/lib/db": 0o700, "etc/new": 0o644}
	for name, want := range modes {
		if st, err := os.Stat(on(name)); err != nil || st.Mode().Perm() != want {
			t.Errorf("%s: mode %v, %v; want %v", name, st.Mode(), err, want)
		}
	}
	if b, err := os.ReadFile(on("var/lib/provisionr-agent/before/etc/app.conf~")); err != nil || string(b) != "theirs" {
		t.Errorf("backup = %q, %v; want theirs", b, err)
	}
	// A later change of the mode is still drift.
	if err := os.Chmod(on("etc/app.conf"), 0o666); err != nil {
		t.Fatal(err)
	}
	if d, err := list[0].Check(t.Context()); err != nil || d.Diff != "/etc/app.conf: mode 0666, wanted 0640" {
		t.Errorf("Check = %q, %v; want the changed mode", d.Diff, err)
	}
}

func TestNewParentsBelongToTheSoleOwnerOfTheirFiles(t *testing.T) {
	need.Root(t)
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "etc/passwd", "asterisk:x:1234:1235::/:/bin/sh\n")
	hosttest.Write(t, h, "etc/group", "asterisk:x:1235:\n")
	hosttest.Write(t, h, "var/log/syslog", "")
	for _, r := range file.New(state(
		&agentv1.File{Path: "/var/log/asterisk/a/b.log", Owner: "asterisk", Group: "asterisk", Source: &agentv1.File_Content{}},
		&agentv1.File{Path: "/srv/shared/a/b", Owner: "asterisk", Group: "asterisk", Source: &agentv1.File_Content{}},
		&agentv1.File{Path: "/srv/shared/roots", Source: &agentv1.File_Content{}},
	), &h) {
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	// srv/shared stays root's because it also contains a file of root, and var/log because it existed before.
	for name, want := range map[string]uint32{"var/log": 0, "var/log/asterisk": 1234, "var/log/asterisk/a": 1234, "srv/shared": 0, "srv/shared/a": 1234} {
		st, err := conffile.Stat(&h, "/"+name)
		if err != nil || st.Uid != want {
			t.Errorf("%s belongs to %d, want %d, %v", name, st.Uid, want, err)
		}
	}
}

// Agents of an earlier release wrote files without saving the originals. Adopt marks those originals as unknown.
func TestFilesOfAnEarlierAgentAreOurs(t *testing.T) {
	h, _, _ := hosttest.New(t)
	writeAccounts(t, h.Root)
	hosttest.Write(t, h, "etc/f", "of the earlier agent")
	s := state(&agentv1.File{Path: "/etc/f", Source: &agentv1.File_Content{Content: []byte("x")}})
	if err := errors.Join(file.Adopt(s, &h), file.New(s, &h)[0].Apply(t.Context())); err != nil {
		t.Fatal(err)
	}
	if target, err := os.Readlink(filepath.Join(h.Root, "var/lib/provisionr-agent/before/etc/f~")); err != nil || target != "unknown" {
		t.Errorf("backup = link to %q, %v; want unknown", target, err)
	}
}
