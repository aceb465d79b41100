package released

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

const (
	repository = "../../../.."
	remedy     = "Whoever relies on it finds it missing after an upgrade: give it back, beside what takes its place."
)

var record = flag.String("record", "", "record this tree as the release of the name")

// releases are the folders of those that are recorded.
func releases(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("testdata/*/surface.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no release is recorded: %v", err)
	}
	for i, f := range files {
		files[i] = filepath.Dir(f)
	}
	return files
}

// keep writes a file of the release that is recorded.
func keep(t *testing.T, name string, data []byte) {
	t.Helper()
	dir := filepath.Join("testdata", *record)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
		t.Fatal(err)
	}
}

func archive(t *testing.T, path string) *txtar.Archive {
	t.Helper()
	a, err := txtar.ParseFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// offered is the surface of this tree, given the manifests of a release.
func offered(t *testing.T, manifests *txtar.Archive) surface {
	t.Helper()
	// Completing a flag would otherwise ask the cluster that the user has running.
	t.Setenv("PROVISIONR_CONFIG", filepath.Join(t.TempDir(), "config.yaml"))
	s := surface{}
	s.protocols()
	s.commands(commandLine(strings.NewReader(""), t.Output(), t.Output()))
	s.libraries(t)
	for _, f := range manifests.Files {
		s.defaults(t, f)
	}
	return s
}

// agents are the defaults that machines fill in: they know what was there before.
var agents = regexp.MustCompile(`^spec\.(files\[.*\]\.(mode|owner|group)|users\[.*\]\.shell)$`)

// defaults adds what a manifest leaves out and gets.
func (s surface) defaults(t *testing.T, f txtar.File) {
	t.Helper()
	objects, err := spec.Parse(f.Name, f.Data)
	if err != nil {
		t.Errorf("a manifest is refused that was taken:\n%v", err)
	}
	bare, _ := spec.Parse(f.Name, f.Data)
	for i, o := range objects {
		thing := "defaults of " + strings.ToLower(spec.KindOf(o)) + "/" + spec.Name(o) + " in " + f.Name
		s.add(thing, "", "")
		spec.Default(o)
		for _, c := range spec.Diff(bare[i], o) {
			if !agents.MatchString(c.Path) {
				s.add(thing, c.Path, c.After)
			}
		}
	}
}

// TestSurface fails when something is taken away that a release offered.
func TestSurface(t *testing.T) {
	if *record != "" {
		recordFolders(t)
		recordSurface(t)
	}
	for _, release := range releases(t) {
		text, err := os.ReadFile(filepath.Join(release, "surface.txt"))
		if err != nil {
			t.Fatal(err)
		}
		for _, what := range parseSurface(string(text)).taken(offered(t, archive(t, filepath.Join(release, "manifests.txtar")))) {
			t.Errorf("%s had it: %s\n%s", filepath.Base(release), what, remedy)
		}
	}
}

func recordSurface(t *testing.T) {
	t.Helper()
	manifests := &txtar.Archive{}
	files, err := filepath.Glob(repository + "/examples/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no examples: %v", err)
	}
	for _, file := range append(files, repository+"/internal/manifest/spec/testdata/full.yaml") {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		manifests.Files = append(manifests.Files, txtar.File{Name: filepath.Base(file), Data: data})
	}
	keep(t, "manifests.txtar", txtar.Format(manifests))
	keep(t, "surface.txt", []byte(offered(t, manifests).String()))
}

// TestTaken takes away one thing of each kind.
func TestTaken(t *testing.T) {
	release := releases(t)[0]
	text, err := os.ReadFile(filepath.Join(release, "surface.txt"))
	if err != nil {
		t.Fatal(err)
	}
	was := parseSurface(string(text))
	for _, c := range []struct{ thing, part string }{
		{"message provisionr.v1.PoolSpec", "size"}, {"message raftlog.v1.Command", ""}, {"enum provisionr.v1.Phase", "PHASE_READY"},
		{"service provisionr.v1.PoolService", "ListPools"}, {"REST", "GET /v1/pools"},
		{"package dnsserver", "Config.Addrs"}, {"package dnsserver", "(*Server).Run"}, {"package proto/provisionr/v1", "NewPoolServiceClient"},
		{"provisionr get pools", "--output"}, {"provisionr get pools", "--output json"}, {"provisionr get pools", "alias pool"},
		{"provisionr apply", "-f"}, {"provisionr apply", ""},
		{"defaults of pool/web in web.yaml", "spec.provider"},
	} {
		now := maps.Clone(was)
		now[c.thing] = maps.Clone(was[c.thing])
		if c.part == "" {
			delete(now, c.thing)
		} else {
			delete(now[c.thing], c.part)
		}
		if got := was.taken(now); len(got) != 1 || !strings.HasPrefix(got[0], c.thing) {
			t.Errorf("without %s %s: %q", c.thing, c.part, got)
		}
		if got := now.taken(was); len(got) != 0 {
			t.Errorf("with %s %s anew: %q", c.thing, c.part, got)
		}
	}
	is := surface{"message M": {"f": "1 string"}}
	if got := (surface{"message M": {"f": "1 bytes"}}).taken(is); !slices.Equal(got, []string{`message M: f was "1 bytes", and is "1 string"`}) {
		t.Errorf("another type: %q", got)
	}
}
