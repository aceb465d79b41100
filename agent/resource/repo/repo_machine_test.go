//go:build machine

package repo_test

import (
	"os"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/repo"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// aptMachine runs the real apt. Its archive has the package "one" in the component main, and "two" in contrib.
type aptMachine struct {
	*testing.T
	host.Host
	archive *hosttest.Archive
}

const (
	systemKey    = "/usr/share/keyrings/system.asc"
	systemSource = "/etc/apt/sources.list.d/system.sources"
	deb822       = "Types: deb\nURIs: file:/archive/\nSuites: stable\nComponents: main\n"
)

func newAptMachine(t *testing.T) *aptMachine {
	h := hosttest.Debian(t)
	a := hosttest.NewArchive(t, h.Root+"/archive")
	a.Add("main", "one", "1", "", nil)
	a.Add("contrib", "two", "1", "", nil)
	a.Publish()
	hosttest.Write(t, h, systemKey, a.Key)
	return &aptMachine{t, h, a}
}

func (b *aptMachine) apt(args ...string) (string, bool) {
	b.Helper()
	r, err := b.Commands.Run(b.Context(), host.Command{Path: args[0], Args: args[1:]})
	if err != nil {
		b.Fatal(err)
	}
	return string(r.Stdout) + string(r.Stderr), r.Exit == 0
}

func (b *aptMachine) apply(repos ...*agentv1.Repository) error {
	b.Helper()
	all := repo.New(&desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{Repositories: repos}}, &b.Host)
	for _, r := range all {
		if err := r.Apply(b.Context()); err != nil {
			return err
		}
		if d, err := r.Check(b.Context()); err != nil || !d.Empty() {
			b.Errorf("%s after Apply: %q, %v, want no diff", r.Name(), d.Diff, err)
		}
	}
	return nil
}

// expectPackages checks that apt-get update succeeds without a warning, and that apt knows as many packages as there are names.
func (b *aptMachine) expectPackages(step string, names ...string) {
	b.Helper()
	if out, ok := b.apt("apt-get", "update"); !ok || strings.Contains(out, "W: ") {
		b.Errorf("%s: apt reads no source: %s", step, out)
	}
	if out, _ := b.apt("apt-cache", "pkgnames"); len(strings.Fields(out)) != len(names) {
		b.Errorf("%s: apt knows %q, want %q", step, out, names)
	}
}

func repository(name, key string, components ...string) *agentv1.Repository {
	return &agentv1.Repository{Name: name, Uris: []string{"file:/archive"}, Suites: []string{"stable"}, Components: components, SignedBy: key}
}

// A repository can add a component to an archive that the system already uses, however the system's source specifies its key.
func TestAFurtherComponent(t *testing.T) {
	b := newAptMachine(t)
	embedded := " " + strings.ReplaceAll(strings.ReplaceAll(strings.TrimSpace(b.archive.Key), "\n\n", "\n.\n"), "\n", "\n ")
	for _, c := range []struct{ name, path, source string }{
		{"deb822", systemSource, deb822 + "Signed-By: " + systemKey + "\n"},
		{"a key in the source", systemSource, deb822 + "Signed-By:\n" + embedded + "\n"},
		{"one line", "/etc/apt/sources.list", "deb [ signed-by=" + systemKey + " ] file:/archive stable main # own\n"},
		{"any trusted key", "/etc/apt/sources.list", "deb file:/archive stable main\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b.T = t
			hosttest.Write(t, b.Host, "/etc/apt/trusted.gpg.d/any.asc", b.archive.Key)
			hosttest.Write(t, b.Host, c.path, c.source)
			defer os.Remove(b.Root + c.path)
			if err := b.apply(repository("more", b.archive.Key, "main", "contrib")); err != nil {
				t.Fatal(err)
			}
			b.expectPackages("added", "one", "two")
			if err := b.apply(repository("more", b.archive.Key, "contrib"), repository("same", b.archive.Key, "contrib", "main")); err != nil {
				t.Fatal(err)
			}
			b.expectPackages("twice", "one", "two")
			// The agent's source names another key than the system's source for the same archive. Applying fixes it.
			hosttest.Write(t, b.Host, "/etc/apt/sources.list.d/more.sources", "# Managed by provisionr-agent.\n"+strings.Replace(deb822, "main", "contrib", 1)+"Signed-By: /etc/apt/keyrings/provisionr-more.asc\n")
			if err := b.apply(repository("more", b.archive.Key, "contrib")); err != nil {
				t.Fatal(err)
			}
			b.expectPackages("mended", "one", "two")
			if err := b.apply(); err != nil {
				t.Fatal(err)
			}
			b.expectPackages("removed", "one")
		})
	}
}

// TestRefusedSources shows that a source that apt rejects is not installed, so that the other sources keep working.
// Safeguard: The package manager tries a repository before it is put in place.
func TestRefusedSources(t *testing.T) {
	b := newAptMachine(t)
	hosttest.Write(t, b.Host, systemSource, deb822+"Signed-By: "+systemKey+"\n")
	other := hosttest.NewArchive(t, b.Root+"/other")
	for _, c := range []struct {
		name        string
		repos       []*agentv1.Repository
		kind        errs.Kind
		wantMessage string
	}{
		{"another archive's key", []*agentv1.Repository{repository("bad", other.Key, "contrib")}, errs.Denied, systemSource},
		{"a component that is none", []*agentv1.Repository{repository("bad", b.archive.Key, "contirb")}, errs.NotFound, "contirb"},
		{"two keys for one archive", []*agentv1.Repository{repository("good", b.archive.Key, "contrib"), repository("bad", other.Key, "contrib")},
			errs.Denied, "NO_PUBKEY"},
	} {
		if err := b.apply(c.repos...); !errs.Is(err, c.kind) || !strings.Contains(err.Error(), c.wantMessage) ||
			!strings.Contains(err.Error(), "repository bad") {
			t.Errorf("%s: kind %s: %v, want %s with %q", c.name, errs.KindOf(err), err, c.kind, c.wantMessage)
		}
		if _, err := os.Stat(b.Root + "/etc/apt/sources.list.d/bad.sources"); err == nil {
			t.Errorf("%s: the rejected source was installed", c.name)
		}
	}
	b.expectPackages("all refused but one", "one", "two")

	// apt rejects two sources for one archive that disagree about the option Trusted.
	hosttest.Write(t, b.Host, systemSource, deb822+"Trusted: yes\nSigned-By: "+systemKey+"\n")
	err := b.apply(repository("clash", b.archive.Key, "contrib"))
	if !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), systemSource) || !strings.Contains(err.Error(), "clash.sources") {
		t.Errorf("another option: kind %s: %v, want a Conflict that names both sources", errs.KindOf(err), err)
	}
}

// TestAMirrorThatWouldBlindApt shows that the system's sources stay as they are where apt could read none of them afterwards.
// Safeguard: A mirror is refused if apt could no longer read its sources.
func TestAMirrorThatWouldBlindApt(t *testing.T) {
	b := newAptMachine(t)
	hosttest.Write(t, b.Host, systemSource, deb822+"Signed-By: "+systemKey+"\n")
	hosttest.Write(t, b.Host, "/etc/apt/sources.list", "deb [trusted=yes] file:/else stable main\n")
	r := repo.New(&desired.State{Machine: &agentv1.MachineComponent{PackageMirrors: map[string]string{"file:/else": "file:/archive"}}, Pool: &agentv1.PoolComponent{}}, &b.Host)[1]
	if err := r.Apply(b.Context()); !errs.Is(err, errs.Conflict) {
		t.Errorf("kind %s: %v, want Conflict", errs.KindOf(err), err)
	}
	if list, err := os.ReadFile(b.Root + "/etc/apt/sources.list"); err != nil || !strings.Contains(string(list), "file:/else") {
		t.Errorf("the list is %q, %v, want it unchanged", list, err)
	}
}

// A broken source of the system is reported too, not only the pool's repositories.
func TestArchivesAreProven(t *testing.T) {
	b := newAptMachine(t)
	hosttest.Write(t, b.Host, systemSource, deb822+"Signed-By: "+systemKey+"\n")
	if err := b.apply(repository("more", b.archive.Key, "contrib")); err != nil {
		t.Fatal(err)
	}
	hosttest.Write(t, b.Host, systemSource, strings.Replace(deb822, "stable", "gone", 1)+"Signed-By: "+systemKey+"\n")
	if err := b.apply(repository("more", b.archive.Key, "contrib")); !errs.Is(err, errs.NotFound) || !strings.Contains(err.Error(), "gone") {
		t.Errorf("kind %s: %v, want NotFound for the missing suite", errs.KindOf(err), err)
	}
	all := repo.New(&desired.State{Machine: &agentv1.MachineComponent{},
		Pool: &agentv1.PoolComponent{Repositories: []*agentv1.Repository{repository("more", b.archive.Key, "contrib")}}}, &b.Host)
	if d, err := all[2].Check(t.Context()); err != nil || !strings.Contains(d.Diff, "gone") {
		t.Errorf("Check = %q, %v, want the missing suite", d.Diff, err)
	}
}
