package repo_test

import (
	"crypto/sha256"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/repo"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// fakePackageManagers makes every call of apt-get and dnf succeed.
func fakePackageManagers(h *host.Host) {
	for _, program := range []string{"apt-get", "dnf"} {
		h.Commands.(*hosttest.Commands).Answer(program, "")
	}
}

func converge(t *testing.T, h *host.Host, repos ...*agentv1.Repository) {
	t.Helper()
	s := &desired.State{
		Machine: &agentv1.MachineComponent{},
		Pool:    &agentv1.PoolComponent{Repositories: repos},
	}
	fakePackageManagers(h)
	r := repo.New(s, h)[0]
	if d, err := r.Check(t.Context()); err != nil || d.Empty() {
		t.Errorf("Check before Apply = %q, %v, want a diff", d.Diff, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
	}
}

// aptFiles returns all files below /etc/apt.
func aptFiles(t *testing.T, h *host.Host) map[string]string {
	t.Helper()
	files := make(map[string]string)
	root := filepath.Join(h.Root, "etc/apt")
	err := filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		rel, _ := filepath.Rel(root, path)
		files[rel] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestConverge(t *testing.T) {
	h, _, _ := hosttest.New(t)
	const key = "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nabc\n-----END PGP PUBLIC KEY BLOCK-----"
	a := &agentv1.Repository{Name: "a", Uris: []string{"https://a.example/deb", "https://b.example/deb"}, Suites: []string{"bookworm"}, Components: []string{"main", "extra"}, SignedBy: key}
	b := &agentv1.Repository{Name: "b", Uris: []string{"http://flat.example/"}, Suites: []string{"./"}, SignedBy: key}
	if err := os.MkdirAll(filepath.Join(h.Root, "etc/apt/sources.list.d"), 0o755); err != nil {
		t.Fatal(err)
	}
	const foreign = "Types: deb\nURIs: http://deb.example.org/debian\nSuites: bookworm\nComponents: main\n"
	if err := os.WriteFile(filepath.Join(h.Root, "etc/apt/sources.list.d/debian.sources"), []byte(foreign), 0o644); err != nil {
		t.Fatal(err)
	}
	converge(t, &h, a, b)
	want := map[string]string{
		"sources.list.d/debian.sources": foreign,
		"sources.list.d/a.sources":      "# Managed by provisionr-agent.\nTypes: deb\nURIs: https://a.example/deb https://b.example/deb\nSuites: bookworm\nComponents: main extra\nSigned-By: /etc/apt/keyrings/provisionr-a.asc\n",
		"sources.list.d/b.sources":      "# Managed by provisionr-agent.\nTypes: deb\nURIs: http://flat.example/\nSuites: ./\nSigned-By: /etc/apt/keyrings/provisionr-b.asc\n",
		"keyrings/provisionr-a.asc":     key + "\n",
		"keyrings/provisionr-b.asc":     key + "\n",
	}
	if diff := cmp.Diff(want, aptFiles(t, &h)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	converge(t, &h, b)
	for _, gone := range []string{"sources.list.d/a.sources", "keyrings/provisionr-a.asc"} {
		delete(want, gone)
	}
	if diff := cmp.Diff(want, aptFiles(t, &h)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// A repository named debian would overwrite the system's debian.sources, so it is rejected.
func TestASourceOfTheSystemIsKept(t *testing.T) {
	h, _, _ := hosttest.New(t)
	path := filepath.Join(h.Root, "etc/apt/sources.list.d/debian.sources")
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	write := func(content string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("Types: deb\n")
	own := &agentv1.Repository{Name: "debian", Uris: []string{"https://a.example/deb"}, Suites: []string{"bookworm"}, SignedBy: "key"}
	r := repo.New(&desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{Repositories: []*agentv1.Repository{own}}}, &h)[0]
	if _, err := r.Check(t.Context()); !errs.Is(err, errs.Conflict) {
		t.Errorf("check: %v, want Conflict", err)
	}
	if err := r.Apply(t.Context()); !errs.Is(err, errs.Conflict) {
		t.Errorf("apply: %v, want Conflict", err)
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "Types: deb\n" {
		t.Errorf("system's source = %q, %v, want it unchanged", b, err)
	}
	// If somebody overwrites a source that the agent created, that is drift, and is repaired.
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	converge(t, &h, own)
	write("Types: deb\n")
	converge(t, &h, own)
}

func TestKeyByURL(t *testing.T) {
	h, _, _ := hosttest.New(t)
	key := []byte("\x99\x01binary key")
	served := 0
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		served++
		w.Write(key)
	}))
	defer site.Close()
	sum := sha256.Sum256(key)
	r := &agentv1.Repository{Name: "a", Uris: []string{"https://a.example/deb"}, Suites: []string{"x"}, Components: []string{"main"}, SignedByUrl: site.URL, SignedBySha256: sum[:]}
	converge(t, &h, r)
	files := aptFiles(t, &h)
	if files["keyrings/provisionr-a.gpg"] != string(key) || !strings.Contains(files["sources.list.d/a.sources"], "provisionr-a.gpg") {
		t.Errorf("files = %q, want the key and a source that uses it", files)
	}
	// A restarted agent does not fetch the key again, and a key with the wrong digest is rejected.
	key = []byte("-----BEGIN PGP PUBLIC KEY BLOCK----- evil")
	s := &desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{Repositories: []*agentv1.Repository{r}}}
	if d, err := repo.New(s, &h)[0].Check(t.Context()); err != nil || !d.Empty() || served != 1 {
		t.Errorf("%q, %v, served %d times, want no diff and 1 request", d.Diff, err, served)
	}
	r.Name = "b"
	if err := repo.New(s, &h)[0].Apply(t.Context()); !errs.Is(err, errs.Denied) {
		t.Errorf("Apply = %v, want Denied", err)
	}
	if files := aptFiles(t, &h); files["sources.list.d/b.sources"] != "" || files["keyrings/provisionr-b.asc"] != "" {
		t.Errorf("files = %q, want none for repository b", files)
	}
}

func TestDnf(t *testing.T) {
	h, _, _ := hosttest.New(t)
	s := &desired.State{
		Machine: &agentv1.MachineComponent{Os: &agentv1.OperatingSystem{Distribution: "fedora"}},
		Pool:    &agentv1.PoolComponent{Repositories: []*agentv1.Repository{{Name: "a", Uris: []string{"https://a.example/rpm", "https://b.example/rpm"}, SignedBy: "-----BEGIN PGP PUBLIC KEY BLOCK-----"}}},
	}
	fakePackageManagers(&h)
	if err := repo.New(s, &h)[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(h.Root, "etc/yum.repos.d/a.repo"))
	want := "# Managed by provisionr-agent.\n[a]\nname=a\nbaseurl=https://a.example/rpm https://b.example/rpm\nenabled=1\ngpgcheck=1\nrepo_gpgcheck=1\ngpgkey=file:///etc/pki/rpm-gpg/provisionr-a.asc\n"
	if err != nil || string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

// A dnf repository that signs only its packages, as most do, is accepted. A repository with a bad metadata signature is rejected.
func TestMetadataWithoutASignature(t *testing.T) {
	for dnfError, want := range map[string]string{
		"GPG verification is enabled, but GPG signature is not available.": "repo_gpgcheck=0",
		"repomd.xml GPG signature verification error: Bad GPG signature":   "",
	} {
		h, commands, _ := hosttest.New(t)
		commands.On("dnf", func(hosttest.Call) (host.Result, error) {
			source, err := os.ReadFile(filepath.Join(h.Root, "var/cache/dnf/provisionr/a.repo"))
			if strings.Contains(string(source), "repo_gpgcheck=1") {
				return host.Result{Exit: 1, Stderr: []byte("Error: Failed to download metadata for repo 'a': " + dnfError)}, err
			}
			return host.Result{}, err
		})
		s := &desired.State{
			Machine: &agentv1.MachineComponent{Os: &agentv1.OperatingSystem{Distribution: "fedora"}},
			Pool:    &agentv1.PoolComponent{Repositories: []*agentv1.Repository{{Name: "a", Uris: []string{"https://a.example/rpm"}, SignedBy: "key"}}},
		}
		if err := repo.New(s, &h)[0].Apply(t.Context()); (err == nil) != (want != "") {
			t.Errorf("%s: %v", dnfError, err)
		}
		got, _ := os.ReadFile(filepath.Join(h.Root, "etc/yum.repos.d/a.repo"))
		if want == "" && len(got) > 0 || !strings.Contains(string(got), want) {
			t.Errorf("%s: got %q, want %q", dnfError, got, want)
		}
		if d, err := repo.New(s, &h)[0].Check(t.Context()); err != nil || d.Empty() != (want != "") {
			t.Errorf("%s: after: %q, %v", dnfError, d.Diff, err)
		}
	}
}

// TestUnreadable shows that a repository that the package manager cannot read leaves the machine as it was.
func TestUnreadable(t *testing.T) {
	for _, c := range []struct{ distribution, program, stderr, source string }{
		{"debian", "apt-get", "E: The repository 'https://a.example x Release' does not have a Release file.", "etc/apt/sources.list.d/a.sources"},
		{"fedora", "dnf", "Error: Failed to download metadata for repo 'a'", "etc/yum.repos.d/a.repo"},
	} {
		h, commands, _ := hosttest.New(t)
		commands.Fail(c.program, 1, c.stderr)
		r := repo.New(&desired.State{
			Machine: &agentv1.MachineComponent{Os: &agentv1.OperatingSystem{Distribution: c.distribution}},
			Pool:    &agentv1.PoolComponent{Repositories: []*agentv1.Repository{{Name: "a", Uris: []string{"https://a.example"}, Suites: []string{"x"}, Components: []string{"main"}, SignedBy: "key"}}},
		}, &h)[0]
		if err := r.Apply(t.Context()); err == nil || !strings.Contains(err.Error(), c.stderr) {
			t.Errorf("%s: %v, want %q", c.distribution, err, c.stderr)
		}
		if _, err := os.Stat(filepath.Join(h.Root, c.source)); err == nil {
			t.Errorf("%s: the unreadable source was installed", c.distribution)
		}
	}
}

// If an existing source covers part of a repository, the new source reuses its key and lists only the missing components.
func TestOneKeyForOneArchive(t *testing.T) {
	for _, c := range []struct{ name, path, system, want string }{
		{"deb822", "etc/apt/sources.list.d/s.sources", "# x\nTypes: deb\nURIs: http://a.example/deb/\nSuites: x x-updates\nComponents: main\nSigned-By: /s.gpg\n",
			"Suites: x\nComponents: contrib\nSigned-By: /s.gpg\n"},
		{"embedded", "etc/apt/sources.list.d/s.sources", "Signed-By:\n KEY\n .\n abc\nTypes: deb\nURIs: http://a.example/deb\nSuites: x\nComponents: other\n",
			"Suites: x\nComponents: main contrib\nSigned-By:\n KEY\n .\n abc\n"},
		{"one line", "etc/apt/sources.list", "deb [arch=amd64 signed-by=/s.gpg] http://a.example/deb x main\n", "Suites: x\nComponents: main contrib\nSigned-By: /s.gpg\n"},
		{"no key", "etc/apt/sources.list", "deb http://a.example/deb x main # y\n", "Suites: x\nComponents: contrib\n"},
		{"disabled", "etc/apt/sources.list.d/s.sources", "Enabled: no\nTypes: deb\nURIs: http://a.example/deb/\nSuites: x\nComponents: main\n",
			"Suites: x\nComponents: main contrib\nSigned-By: /etc/apt/keyrings/provisionr-a.gpg\n"},
		{"all of it", "etc/apt/sources.list", "deb http://a.example/deb x main contrib\n", "# /etc/apt/sources.list reads all of it.\n"},
	} {
		h, _, _ := hosttest.New(t)
		hosttest.Write(t, h, c.path, c.system)
		converge(t, &h, &agentv1.Repository{Name: "a", Uris: []string{"http://a.example/deb"}, Suites: []string{"x"}, Components: []string{"main", "contrib"}, SignedBy: "key"})
		if got := aptFiles(t, &h)["sources.list.d/a.sources"]; !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: got %q, want suffix %q", c.name, got, c.want)
		}
	}
}

// Safeguard: Sources that a mirror rewrote are restored when the mirror is removed.
func TestMirrors(t *testing.T) {
	h, _, _ := hosttest.New(t)
	fakePackageManagers(&h)
	const (
		oneLine = "# deb http://deb.example.org/debian old main\ndeb [arch=amd64 signed-by=/k.gpg] http://deb.example.org/debian bookworm main\ndeb http://deb.example.org/debian-security bookworm-security main\n"
		deb822  = "Types: deb\nURIs: http://deb.example.org/debian/ https://other.example/x\nSuites: bookworm\nSigned-By: /k.gpg\n"
	)
	if err := os.MkdirAll(filepath.Join(h.Root, "etc/apt/sources.list.d"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{"sources.list": oneLine, "sources.list.d/debian.sources": deb822} {
		if err := os.WriteFile(filepath.Join(h.Root, "etc/apt", name), []byte(content), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	steps := []struct {
		name    string
		mirrors map[string]string
		prepare func()
		want    map[string]string
	}{
		{"mirrored", map[string]string{"http://deb.example.org/debian": "http://mirror/d"}, nil, map[string]string{
			"sources.list":                  strings.Replace(oneLine, "k.gpg] http://deb.example.org/debian ", "k.gpg] http://mirror/d ", 1),
			"sources.list.d/debian.sources": strings.Replace(deb822, "http://deb.example.org/debian/", "http://mirror/d/", 1),
		}},
		{"other mirrors", map[string]string{"http://deb.example.org/debian-security": "http://m/s", "http://deb.example.org/debian": "http://m/d"}, nil, map[string]string{
			"sources.list":                  strings.NewReplacer("k.gpg] http://deb.example.org/debian ", "k.gpg] http://m/d ", "deb http://deb.example.org/debian-security", "deb http://m/s").Replace(oneLine),
			"sources.list.d/debian.sources": strings.Replace(deb822, "http://deb.example.org/debian/", "http://m/d/", 1),
		}},
		{"gone, one of them changed meanwhile", nil, func() {
			if err := os.WriteFile(filepath.Join(h.Root, "etc/apt/sources.list"), []byte("deb http://m/d theirs main\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}, map[string]string{"sources.list": "deb http://m/d theirs main\n", "sources.list.d/debian.sources": deb822}},
	}
	for _, step := range steps {
		if step.prepare != nil {
			step.prepare()
		}
		r := repo.New(&desired.State{Machine: &agentv1.MachineComponent{PackageMirrors: step.mirrors}, Pool: &agentv1.PoolComponent{}}, &h)[1]
		if d, err := r.Check(t.Context()); err != nil || d.Empty() {
			t.Errorf("%s: Check before Apply = %q, %v, want a diff", step.name, d.Diff, err)
		}
		for range 2 {
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("%s: Check after Apply = %q, %v, want no diff", step.name, d.Diff, err)
			}
		}
		if st, err := os.Stat(filepath.Join(h.Root, "etc/apt/sources.list.d/debian.sources")); err != nil || st.Mode() != 0o640 {
			t.Errorf("%s: mode %v, %v", step.name, st.Mode(), err)
		}
		if diff := cmp.Diff(step.want, aptFiles(t, &h)); diff != "" {
			t.Errorf("%s: (-want +got):\n%s", step.name, diff)
		}
	}
}

func TestMirrorDiffHidesPrivateSources(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/etc/apt/sources.list.d/a.sources", "URIs: http://a.example/d https://me:hunter2@b.example/d\n")
	if err := os.Chmod(h.Root+"/etc/apt/sources.list.d/a.sources", 0o600); err != nil {
		t.Fatal(err)
	}
	s := &desired.State{Machine: &agentv1.MachineComponent{PackageMirrors: map[string]string{"http://a.example": "http://m.example"}}}
	if d, err := repo.New(s, &h)[1].Check(t.Context()); err != nil || d.Empty() || strings.Contains(d.Diff, "hunter2") {
		t.Errorf("Check = %q, %v, want a diff without the password", d.Diff, err)
	}
}

func TestAptRepositoryWithoutSuitesIsRefused(t *testing.T) {
	h, _, _ := hosttest.New(t)
	repos := []*agentv1.Repository{{Name: "a", Uris: []string{"https://a.example/deb"}, SignedBy: "key"}}
	r := repo.New(&desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{Repositories: repos}}, &h)[0]
	if err := r.Apply(t.Context()); !errs.Is(err, errs.Invalid) {
		t.Errorf("got %v, want it invalid", err)
	}
}
