package file_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Paths that the agent created are removed when they leave the manifest, except directories in which others have put files.
// Safeguard: An overwritten file's original is restored when its entry leaves the manifest.
func TestWhatLeavesTheManifest(t *testing.T) {
	h, _, _ := hosttest.New(t)
	writeAccounts(t, h.Root)
	on := func(name string) string { return filepath.Join(h.Root, name) }
	hosttest.Write(t, h, "etc/theirs", "theirs")
	hosttest.Write(t, h, "etc/removed", "theirs")
	hosttest.Write(t, h, "etc/known", "of the earlier agent")
	if err := os.Chmod(on("etc/theirs"), 0o640); err != nil {
		t.Fatal(err)
	}
	content := &agentv1.File_Content{Content: []byte("ours")}
	known := &agentv1.File{Path: "/etc/known", Source: content}
	if err := file.Adopt(state(known), &h); err != nil {
		t.Fatal(err)
	}
	directory := &agentv1.File_Directory{Directory: true}
	settle := func(files ...*agentv1.File) string {
		t.Helper()
		var diffs []string
		list, err := converge.Order(file.New(state(files...), &h))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list {
			d, err := r.Check(t.Context())
			if err == nil && !d.Empty() {
				diffs = append(diffs, d.Diff)
				err = r.Apply(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("%s after: %q, %v", r.Name(), d.Diff, err)
			}
		}
		return strings.Join(diffs, "\n")
	}
	settle(known, &agentv1.File{Path: "/etc/theirs", Source: content}, &agentv1.File{Path: "/etc/removed", Source: &agentv1.File_Absent{Absent: true}},
		&agentv1.File{Path: "/etc/new/way/f", Source: content}, &agentv1.File{Path: "/srv/a", Source: directory}, &agentv1.File{Path: "/srv/b", Source: directory})
	hosttest.Write(t, h, "srv/b/data", "of people")
	// Remove everything from the manifest. Below, "" means that the path is gone. /etc/known stays, because an older agent wrote it and
	// saved no original.
	settle()
	for name, want := range map[string]string{"etc/theirs": "theirs", "etc/removed": "theirs", "etc/known": "ours", "etc/new": "", "srv/a": "", "srv/b/data": "of people"} {
		now, err := os.ReadFile(on(name))
		if string(now) != want || (want == "") != errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: %q, %v; want %q", name, now, err, want)
		}
	}
	if st, err := os.Stat(on("etc/theirs")); err != nil || st.Mode().Perm() != 0o640 {
		t.Errorf("mode: %v, %v; want the original 0640", st.Mode(), err)
	}
	if diffs := settle(); diffs != "" {
		t.Errorf("second run: %s, want no difference", diffs)
	}
}

// Removing a file from the manifest restarts only the services that were started with it.
func TestAFileThatLeavesInterruptsWhoReadIt(t *testing.T) {
	h, _, u := hosttest.New(t)
	writeAccounts(t, h.Root)
	s := state(&agentv1.File{Path: "/etc/f", Source: &agentv1.File_Content{Content: []byte("ours")}})
	if err := file.New(s, &h)[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	now, err := starts.Hash(&h, []string{"/etc/f"})
	if err := errors.Join(err, starts.New(&h).Put("a.service", now)); err != nil {
		t.Fatal(err)
	}
	u.Set("a.service", host.Unit{Load: "loaded", Active: "active"})
	s.Pool.Files, s.Pool.Services = nil, []*agentv1.Service{{Name: "a.service", Running: true}, {Name: "b.service", Running: true}}
	r := file.New(s, &h)[0]
	if what, err := changetest.Interrupts(t.Context(), r); err != nil || what != "restart a.service: /etc/f is not listed any more" {
		t.Errorf("interrupts %q, %v; want a restart of a.service", what, err)
	}
}

// The removal of a file may be deferred for its service. Its directory reports no difference until the file is gone.
func TestADirectoryGoesAfterWhatIsInIt(t *testing.T) {
	h, _, _ := hosttest.New(t)
	writeAccounts(t, h.Root)
	for _, r := range file.New(state(&agentv1.File{Path: "/etc/d", Source: &agentv1.File_Directory{Directory: true}}, &agentv1.File{Path: "/etc/d/f", Source: &agentv1.File_Content{Content: []byte("ours")}}), &h) {
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	gone := make(map[string]converge.Resource)
	for _, r := range file.New(state(), &h) {
		gone[r.Name()] = r
	}
	if d, err := gone["file//etc/d"].Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("directory with its file: %q, %v; want no difference", d.Diff, err)
	}
	for _, name := range []string{"file//etc/d/f", "file//etc/d"} {
		if d, err := gone[name].Check(t.Context()); err != nil || !strings.HasSuffix(d.Diff, "it is removed") {
			t.Errorf("%s: %q, %v", name, d.Diff, err)
		}
		if err := gone[name].Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(filepath.Join(h.Root, "etc/d")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the directory = %v, want it removed", err)
	}
}

// If somebody creates a file that the manifest marks absent, in a directory that the agent created, the file is not restored later and
// does not prevent the directory's removal.
func TestWhatWasUnwantedDoesNotComeBack(t *testing.T) {
	h, _, _ := hosttest.New(t)
	writeAccounts(t, h.Root)
	apply := func(files ...*agentv1.File) {
		t.Helper()
		list, err := converge.Order(file.New(state(files...), &h))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list {
			if d, err := r.Check(t.Context()); err != nil || d.Empty() {
				continue
			}
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	listed := []*agentv1.File{{Path: "/etc/d", Source: &agentv1.File_Directory{Directory: true}}, {Path: "/etc/d/none", Source: &agentv1.File_Absent{Absent: true}}}
	apply(listed...)
	hosttest.Write(t, h, "etc/d/none", "")
	apply(listed...)
	apply()
	if _, err := os.Stat(filepath.Join(h.Root, "etc/d")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the directory = %v, want it removed", err)
	}
}

// A path that was already missing when it left the manifest is no longer the agent's.
func TestLaterFileAtAnUnlistedPathStays(t *testing.T) {
	h, _, _ := hosttest.New(t)
	apply := func(files ...*agentv1.File) {
		t.Helper()
		for _, r := range file.New(state(files...), &h) {
			d, err := r.Check(t.Context())
			if err == nil && !d.Empty() {
				err = r.Apply(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	apply(&agentv1.File{Path: "/f", Source: &agentv1.File_Content{Content: []byte("managed")}})
	apply(&agentv1.File{Path: "/f", Source: &agentv1.File_Absent{Absent: true}})
	apply()
	hosttest.Write(t, h, "f", "written by hand")
	apply()
	if _, err := h.ReadFile("/f"); err != nil {
		t.Error(err)
	}
}
