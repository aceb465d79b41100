//go:build machine

package pkg

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// pinLab is a machine with the real apt, whose repository has three versions of packages that are tied to each other.
type pinLab struct {
	*testing.T
	host host.Host
}

func newPinLab(t *testing.T) *pinLab {
	l := &pinLab{t, hosttest.Debian(t)}
	hosttest.Write(t, l.host, "/etc/apt/sources.list", "deb [trusted=yes] copy:/archive stable main\n")
	l.publish("1", "2", "3")
	return l
}

func (l *pinLab) publish(versions ...string) {
	a := hosttest.NewArchive(l.T, l.host.Root+"/archive")
	for _, v := range versions {
		a.Add("main", "app", v, "Depends: missing | lib (= "+v+")\n", nil)
		a.Add("main", "lib", v, "Depends: base (>= "+v+"), base (<< "+v+".1)\n", nil)
		a.Add("main", "base", v, "", nil)
		a.Add("main", "plugin", v, "Depends: lib (= "+v+")\n", nil)
	}
	a.Add("main", "modern", "1", "Depends: base (>= 3)\n", nil)
	a.Publish()
}

// pinnedPool returns a state with packages such as "app=1 plugin".
func pinnedPool(list string) *desired.State {
	s := &desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "chrony", Absent: true}}}}
	for entry := range strings.FieldsSeq(list) {
		name, version, _ := strings.Cut(entry, "=")
		s.Pool.Packages = append(s.Pool.Packages, &agentv1.Package{Name: name, Version: version})
	}
	return s
}

func (l *pinLab) expect(want string) {
	l.Helper()
	if got := run(l.T, "chroot", l.host.Root, "dpkg-query", "-W", "-f", "${Package}=${Version} "); got != want+" " {
		l.Errorf("the machine has %q, want %q", got, want)
	}
}

// Pinning one package must move its dependencies and dependents to matching versions. The steps run in order on one machine.
func TestPinBringsItsDependencies(t *testing.T) {
	l := newPinLab(t)
	for _, step := range []struct{ listed, installed string }{
		{"app=1", "app=1 base=1 lib=1"},
		{"app=1 plugin", "app=1 base=1 lib=1 plugin=1"},
		{"app=3 lib", "app=3 base=3 lib=3 plugin=3"},
		{"app=2 lib", "app=2 base=2 lib=2 plugin=2"},
		{"app base=1", "app=1 base=1 lib=1 plugin=1"},
	} {
		t.Log(step.listed)
		apply(t, &l.host, pinnedPool(step.listed))
		l.expect(step.installed)
	}
}

func TestPinsAndHoldsYieldToNoOtherPackage(t *testing.T) {
	l := newPinLab(t)
	apply(t, &l.host, pinnedPool("app=1"))
	refuses := func(list string) {
		t.Helper()
		if err := New(pinnedPool(list), &l.host)[0].Apply(t.Context()); !errs.Is(err, errs.Conflict) {
			t.Errorf("%s: got %v, want a conflict", list, err)
		}
		l.expect("app=1 base=1 lib=1")
	}
	// modern needs base 3, but app 1 needs base 1.
	refuses("app=1 modern")
	// app 1 needs lib 1.
	refuses("app=1 lib=2")
	// app 2 needs lib 2, which the apt hold on lib prevents.
	run(t, "chroot", l.host.Root, "apt-mark", "hold", "app", "lib")
	refuses("app=2")
}

func TestPreviewNamesAllThatAptWouldDo(t *testing.T) {
	l := newPinLab(t)
	apply(t, &l.host, pinnedPool("modern"))
	s := pinnedPool("app=1")
	s.Consequences = true
	const want = "+app 1\nbecause of dependencies and conflicts:\n-base 3\n+base 1\n+lib 1\n-modern 1"
	if d, err := New(s, &l.host)[0].Check(t.Context()); err != nil || d.Diff != want {
		t.Errorf("got %q, %v, want %q", d.Diff, err, want)
	}
	l.expect("base=3 modern=1")
	apply(t, &l.host, s)
	l.expect("app=1 base=1 lib=1")
}

// InstallObstacle reports why a replacement machine could not install the pool's packages. A pinned version that has left the
// repository is such a reason, unless it came with the image, which means that it was installed before /etc/machine-id was written.
func TestWithdrawnVersionIsAnObstacle(t *testing.T) {
	l, s := newPinLab(t), pinnedPool("app=1")
	hosttest.Write(t, l.host, machineIDPath, "")
	apply(t, &l.host, s)
	check := func() (string, error) { return InstallObstacle(t.Context(), s, &l.host, s.Pool.Packages[1:]) }
	if got, err := check(); got != "" || err != nil {
		t.Errorf("while it is on offer: %q, %v, want no obstacle", got, err)
	}
	l.publish("2")
	run(t, "touch", "--date=+1 minute", l.host.Root+"/archive/dists/stable/InRelease") // apt compares whole seconds.
	if got, err := check(); !strings.Contains(got, "'1' for 'app'") || err != nil {
		t.Errorf("after it is withdrawn: %q, %v, want the missing version", got, err)
	}
	run(t, "rm", "-r", l.host.Root+"/archive/dists")
	if got, err := check(); got != "" || err == nil {
		t.Errorf("while the repository cannot be read: %q, %v, want only an error", got, err)
	}
	hosttest.Write(t, l.host, machineIDPath, "booted after the installation")
	if got, err := check(); got != "" || err != nil {
		t.Errorf("if it came with the image: %q, %v, want no obstacle", got, err)
	}
}

func TestPinWithDnf(t *testing.T) {
	a := newArchive(t)
	a.build([2]string{"lib", "1.0"}, [2]string{"lib", "2.0"})
	a.spec = strings.Replace(spec, "%%description", "Requires: lib = %%{version}\n%%description", 1)
	a.build([2]string{"app", "1.0"}, [2]string{"app", "2.0"})
	h := a.root(a.key)
	apply(t, h, fedora(&agentv1.Package{Name: "app", Version: "1.0"}))
	d := &dnf{host: h, limits: defaultLimits}
	err := d.run(t.Context(), "upgrade", d.args("--nobest", "upgrade"))
	if err != nil || !strings.HasPrefix(string(read(t, h, "/opt/app/version")), "1.0") {
		t.Errorf("an upgrade moved the pinned package, or failed: %v", err)
	}
	next := fedora(&agentv1.Package{Name: "app", Version: "2.0"})
	next.Consequences = true
	if diff, err := New(next, h)[0].Check(t.Context()); err != nil || !strings.HasSuffix(diff.Diff, "-lib 1.0-1\n+lib 2.0-1") {
		t.Errorf("the preview is %q, %v, want the upgrade of lib", diff.Diff, err)
	}
	for version, want := range map[string]string{"1.0": "", "0.9": "version 0.9 of app is in no repository"} {
		if got, err := InstallObstacle(t.Context(), next, h, []*agentv1.Package{{Name: "app", Version: version}}); got != want || err != nil {
			t.Errorf("the obstacle to version %s is %q, %v, want %q", version, got, err, want)
		}
	}
}
