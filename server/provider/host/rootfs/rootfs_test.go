package rootfs

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const deb822 = `# comment
Types: deb deb-src
URIs: http://deb.example.org/debian
Suites: bookworm bookworm-updates
Components: main non-free-firmware
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: https://deb.nodesource.com/node_20.x
Suites: nodistro
Components: main
Signed-By: /usr/share/keyrings/nodesource.gpg

Types: deb
URIs: https://security.example.org/debian-security
Suites:
 bookworm-security
Components: main
`

func TestReadSources(t *testing.T) {
	for name, test := range map[string]struct {
		files map[string]string
		want  string
	}{
		"deb822": {
			map[string]string{"sources.list.d/debian.sources": deb822},
			"http://deb.example.org/debian bookworm,bookworm-updates main,non-free-firmware; " +
				"https://security.example.org/debian-security bookworm-security main",
		},
		"one line": {
			map[string]string{"sources.list": "# x\ndeb http://mirror/debian bookworm main contrib foo # y\n" +
				"deb-src http://mirror/debian bookworm main\n" +
				"deb [arch=amd64 signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://mirror/debian bookworm-updates main\n"},
			"http://mirror/debian bookworm main,contrib; http://mirror/debian bookworm-updates main",
		},
		"other repositories are ignored": {
			map[string]string{
				"sources.list": "deb http://mirror/debian bookworm main\n",
				"sources.list.d/x.list": "deb [signed-by=/etc/apt/keyrings/docker.gpg] https://download.example.com/linux/debian bookworm stable\n" +
					"deb [signed-by=/k.gpg] http://x/ bookworm main\ndeb http://apt.postgresql.org/pub bookworm-pgdg main\n" +
					"deb cdrom:[x]/ bookworm main\ndeb file:/x bookworm main\n",
				"sources.list.d/off.sources": "Types: deb\nEnabled: no\nURIs: http://off\nSuites: bookworm\nComponents: main\n",
				"sources.list.d/README":      "deb http://readme bookworm main\n",
			},
			"http://mirror/debian bookworm main",
		},
		"duplicate": {map[string]string{"sources.list": "deb http://m/ bookworm main\ndeb http://m/ bookworm main\n"}, "http://m/ bookworm main"},
	} {
		sources, err := sourcesOf(test.files, Default())
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if diff := cmp.Diff(test.want, formatSources(sources)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
	for _, text := range []string{"", "deb http://archive.ubuntu.com/ubuntu noble main\n", "deb http://m/ bookworm-updates main\n"} {
		if _, err := sourcesOf(map[string]string{"sources.list": text}, Default()); !errs.Is(err, errs.Unsupported) || errs.HintOf(err) == "" {
			t.Errorf("%q: got %v, want an Unsupported error with a hint", text, err)
		}
	}
}

// The sources of any supported release can be derived from a bookworm host's, unless the host lists that release itself.
func TestSourcesOfOtherReleases(t *testing.T) {
	host := map[string]string{"sources.list.d/debian.sources": deb822}
	for _, test := range []struct{ release, extraSources, want string }{
		{"13", "", "http://deb.example.org/debian trixie,trixie-updates main,non-free-firmware; " +
			"https://security.example.org/debian-security trixie-security main"},
		{"11", "", "http://deb.example.org/debian bullseye,bullseye-updates main; " +
			"https://security.example.org/debian-security bullseye-security main"},
		{"11", "deb http://archive.example.org/debian bullseye main\n", "http://archive.example.org/debian bullseye main"},
	} {
		host["sources.list"] = test.extraSources
		release, _ := Find("debian", test.release)
		sources, err := sourcesOf(host, release)
		if err != nil {
			t.Error(err)
		}
		if diff := cmp.Diff(test.want, formatSources(sources)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", test.release, diff)
		}
		again, err := sourcesOf(host, Default())
		if err != nil || !strings.Contains(formatSources(again), "bookworm,bookworm-updates main,non-free-firmware") {
			t.Errorf("sources for bookworm = %s, %v; want them unchanged", formatSources(again), err)
		}
	}
}

func sourcesOf(apt map[string]string, release Release) ([]Source, error) {
	sources, err := ReadSources(mapFS(apt))
	if err != nil {
		return nil, err
	}
	return SourcesOf(sources, release)
}

func formatSources(sources []Source) string {
	var all []string
	for _, s := range sources {
		all = append(all, s.URL.String()+" "+strings.Join(s.Suites, ",")+" "+strings.Join(s.Components, ","))
	}
	return strings.Join(all, "; ")
}

func TestFind(t *testing.T) {
	for os, want := range map[*provisionrv1.OperatingSystem]string{
		nil: "bookworm", {Distribution: "debian", Release: "13"}: "trixie", {Distribution: "debian", Release: "11"}: "bullseye",
		{Distribution: "debian", Release: "10"}: "", {Distribution: "ubuntu", Release: "12"}: "",
	} {
		if got, ok := Find(os.GetDistribution(), os.GetRelease()); got.Codename != want || ok != (want != "") {
			t.Errorf("Find(%v) = %v, %v; want codename %q", os, got, ok, want)
		}
	}
}

func mapFS(files map[string]string) fstest.MapFS {
	m := fstest.MapFS{}
	for name, content := range files {
		m[name] = &fstest.MapFile{Data: []byte(content)}
	}
	return m
}

func TestRenderAndHash(t *testing.T) {
	sources, err := sourcesOf(map[string]string{"sources.list.d/debian.sources": deb822}, Default())
	if err != nil {
		t.Fatal(err)
	}
	text := render(sources)
	if strings.Contains(text, "https:") || sources[1].URL.Scheme != "https" {
		t.Errorf("want only http in the rendered text, and https unchanged in the host's source:\n%s", text)
	}
	again, err := sourcesOf(map[string]string{"sources.list": "", "x.sources": text, "sources.list.d/x.sources": text}, Default())
	if err != nil || render(again) != text {
		t.Errorf("the rendered sources do not survive a round trip: %v", err)
	}
	if Hash(Container(Default()), sources) != Hash(Container(Default()), again) || len(Hash(Container(Default()), sources)) != 16 {
		t.Error("want the same 16-digit hash for the same recipe and sources")
	}
	if Hash(Container(Default()), sources) == Hash(Container(Default()), sources[:1]) {
		t.Error("other sources have the same hash")
	}
	if Hash(VirtualMachine(Default()), sources) == Hash(Container(Default()), sources) {
		t.Error("another recipe has the same hash")
	}
	if Hash(Container(releases[2]), sources) == Hash(Container(Default()), sources) {
		t.Error("another release has the same hash")
	}
	// Machines that were launched by earlier versions refer to their root file system by this hash.
	if got := Hash(Container(Default()), nil); runtime.GOARCH == "amd64" && got != "c10a94f51fe07031" {
		t.Errorf("hash of the default recipe = %s, want c10a94f51fe07031", got)
	}
}

func TestFinish(t *testing.T) {
	dir := t.TempDir()
	for _, d := range []string{"etc/ssh", "etc/systemd/system"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, f := range []string{"etc/ssh/ssh_host_rsa_key", "etc/machine-id"} {
		if err := os.WriteFile(filepath.Join(dir, f), []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // masking again is no error
		if err := finish(dir, Container(Default()), nil); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "etc/ssh/ssh_host_rsa_key")); !os.IsNotExist(err) {
		t.Error("all machines would share a host key")
	}
	if id, err := os.ReadFile(filepath.Join(dir, "etc/machine-id")); err != nil || len(id) > 0 {
		t.Errorf("all machines would share the machine id %s, %v", id, err)
	}
	if target, err := os.Readlink(filepath.Join(dir, "etc/systemd/system", maskedUnits[0])); err != nil || target != "/dev/null" {
		t.Errorf("%s is not masked: %q %v", maskedUnits[0], target, err)
	}
}

func TestEnsureWithoutProgram(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	b := &Builder{Dir: t.TempDir()}
	if err := os.Mkdir(filepath.Join(b.Dir, buildPrefix+"dead"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Ensure(t.Context()); !errs.Is(err, errs.Unsupported) || errs.HintOf(err) == "" {
		t.Errorf("without mmdebstrap: got %v, want an Unsupported error with a hint", err)
	}
	if left, _ := filepath.Glob(filepath.Join(b.Dir, buildPrefix+"*")); len(left) > 0 || b.Ready() {
		t.Errorf("the failed build left %v, want no temporary or finished directory", left)
	}
}

func TestRelayOutput(t *testing.T) {
	var lines []string
	b := &Builder{Progress: func(line string) { lines = append(lines, line) }}
	tail := b.relayOutput(strings.NewReader("one\n\n0%\r50%\rdone\n" + strings.Repeat("l\n", 20)))
	if lines[0] != "one" || lines[1] != "done" || len(tail) != 8 {
		t.Errorf("lines %q, tail %q; want the lines to begin with one and done, and a tail of 8", lines, tail)
	}
}

func TestCredentialsStayOnTheHost(t *testing.T) {
	sources := parse("sources.list", "deb https://ann:word@mirror/debian bookworm main\n")
	if text := render(sources); !strings.Contains(text, "URIs: http://mirror/debian\n") {
		t.Errorf("got %q, want the URI without credentials", text)
	}
}
