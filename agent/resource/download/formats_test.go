package download

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// zipOf returns a zip of empty entries without Unix modes, as jar(1) makes it.
func zipOf(t testing.TB, names ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, name := range names {
		if _, err := w.Create(name); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// served returns a download of the content to /opt/app, with the other fields of want.
func served(t *testing.T, h *host.Host, content []byte, want *agentv1.Download) (*download, *site) {
	t.Helper()
	h.Commands = host.Processes{}
	s := newSite(t, map[string][]byte{"/a": content})
	want.Path, want.Urls, want.Sha256 = "/opt/app", []string{s.URL + "/a"}, sum(content)
	return newDownload(t, h, want), s
}

func wantModes(t *testing.T, h host.Host, modes map[string]fs.FileMode) {
	t.Helper()
	for name, want := range modes {
		if info, err := os.Lstat(filepath.Join(h.Root, name)); err != nil {
			t.Error(err)
		} else if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has mode %#o, want %#o", name, got, want)
		}
	}
}

func TestZipWithoutModes(t *testing.T) {
	h, _, _ := hosttest.New(t)
	d, _ := served(t, &h, zipOf(t, "lib/", "lib/a", `conf\b`), &agentv1.Download{Extract: true})
	mustConverge(t, d)
	wantModes(t, h, map[string]fs.FileMode{"opt/app/lib": 0o755, "opt/app/lib/a": 0o644, "opt/app/conf/b": 0o644})
}

func TestModesOfAnEarlierAgentAreCorrectedInPlace(t *testing.T) {
	h, _, _ := hosttest.New(t)
	d, s := served(t, &h, zipOf(t, "lib/", "lib/a"), &agentv1.Download{Extract: true})
	mustConverge(t, d)
	// Recreate what agents up to 0.2.0 left behind, on disk and in the install record: world-writable entries. lib/added is not from
	// the archive, so its mode must stay.
	n := d.cache.record
	n.Modes = false
	hosttest.Write(t, h, "opt/app/lib/added", "theirs")
	for i, name := range []string{"lib", "lib/a", "lib/added"} {
		perm := map[bool]uint32{true: 0o777, false: 0o666}[name == "lib"]
		if err := os.Chmod(filepath.Join(h.Root, "opt/app", name), fs.FileMode(perm)); err != nil {
			t.Fatal(err)
		}
		if i+1 < len(n.Entries) {
			n.Entries[i+1].Mode |= perm
		}
	}
	s.Close() // The correction must not need the archive.
	mustConverge(t, d)
	wantModes(t, h, map[string]fs.FileMode{"opt/app/lib": 0o755, "opt/app/lib/a": 0o644, "opt/app/lib/added": 0o666})
}

func TestDecompress(t *testing.T) {
	content := strings.Repeat("binary", 1000)
	for _, program := range []string{"gzip", "bzip2", "xz", "zstd"} {
		t.Run(program, func(t *testing.T) {
			h, _, _ := hosttest.New(t)
			packed := compressWith(t, program, []byte(content))
			d, _ := served(t, &h, packed, &agentv1.Download{Decompress: true})
			d.limits.bytes = 1024
			if err := d.Apply(t.Context()); err == nil {
				t.Error("Apply succeeded despite the size limit")
			}
			d.limits = defaultLimits
			mustConverge(t, d)
			hosttest.Write(t, h, "opt/app", "edited")
			if hasExpectedHash(&h, d.want) {
				t.Error("an edited file is proven")
			}
			mustConverge(t, d)
			if got, err := h.ReadFile("/opt/app"); err != nil || string(got) != content || !hasExpectedHash(&h, d.want) {
				t.Errorf("got %d bytes and %v, want %d that are proven", len(got), err, len(content))
			}
			// Without Decompress, the same download replaces the file with its compressed form.
			d, _ = served(t, &h, packed, &agentv1.Download{})
			mustConverge(t, d)
		})
	}
}

func TestMistakesGetAHint(t *testing.T) {
	for _, c := range []struct {
		content []byte
		want    *agentv1.Download
		hint    string
	}{
		{compressWith(t, "gzip", []byte("tool")), &agentv1.Download{Extract: true}, "decompress instead of extract"},
		{[]byte("tool"), &agentv1.Download{Extract: true}, "remove extract"},
		{[]byte("tool"), &agentv1.Download{Decompress: true}, "remove decompress"},
		{zipOf(t, "a"), &agentv1.Download{Decompress: true}, "extract instead of decompress"},
		{zipOf(t, "a", "b/", "b/c/"), &agentv1.Download{Extract: true, Strip: 1}, "lower or remove strip"},
		{zipOf(t), &agentv1.Download{Extract: true}, "check the URL"},
	} {
		h, _, _ := hosttest.New(t)
		d, _ := served(t, &h, c.content, c.want)
		if err := d.Apply(t.Context()); !strings.Contains(errs.HintOf(err), c.hint) {
			t.Errorf("got %v with hint %q, want hint %q", err, errs.HintOf(err), c.hint)
		}
	}
}

func TestStripNamesWhatItLeavesOut(t *testing.T) {
	h, _, _ := hosttest.New(t)
	d, _ := served(t, &h, zipOf(t, "LICENSE", "app-1/", "app-1/run"), &agentv1.Download{Extract: true, Strip: 1})
	mustConverge(t, d)
	if got, err := h.ReadFile(droppedPath("/opt/app")); string(got) != "LICENSE" {
		t.Errorf("got %q and %v, want LICENSE", got, err)
	}
}

// Safeguard: The agent never writes, repairs or removes through a link in an archive.
func TestLinksAreNeverFollowed(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "opt/outside/a", "theirs")
	links := tarOf(t, member{name: "lib", link: "../outside", kind: tar.TypeSymlink},
		member{name: "python", link: filepath.Join(h.Root, "opt/outside/a"), kind: tar.TypeSymlink})
	files := tarOf(t, member{name: "lib/a", content: "ours"}, member{name: "python", content: "ours"})
	// Install links that point outside the target, replace them with files and then with links again, and finally remove the download.
	for _, archive := range [][]byte{links, files, links} {
		d, _ := served(t, &h, archive, &agentv1.Download{Extract: true})
		mustConverge(t, d)
	}
	for _, r := range New(&desired.State{Pool: &agentv1.PoolComponent{}}, &h) {
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	left, _ := os.ReadDir(filepath.Join(h.Root, "opt"))
	if got, err := h.ReadFile("/opt/outside/a"); string(got) != "theirs" || len(left) != 1 {
		t.Errorf("got %q and %v in %v, want only the file outside, unchanged", got, err, left)
	}
}
