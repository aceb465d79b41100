package pkg

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const statusFile = `Package: chrony
Status: install ok installed
Version: 4.3-2
Provides: time-daemon

Package: nano
Status: install ok installed
Version: 7.2-1
Description: a long
 description: of it

Package: oldconf
Status: deinstall ok config-files
Version: 1
`

func TestDiff(t *testing.T) {
	// lines is the expected diff, and targets has the expected arguments of apt-get install.
	type pkg = agentv1.Package
	for _, c := range []struct {
		name        string
		status      string
		interrupted bool
		want        *agentv1.Package
		lines       string
		targets     string
	}{
		{name: "installed", status: statusFile, want: &pkg{Name: "nano"}},
		{name: "same version", status: statusFile, want: &pkg{Name: "nano", Version: "7.2-1"}},
		{name: "other version", status: statusFile, want: &pkg{Name: "nano", Version: "7.2-2"},
			lines: "-nano 7.2-1\n+nano 7.2-2", targets: "nano=7.2-2"},
		{name: "missing", status: statusFile, want: &pkg{Name: "vim"}, lines: "+vim", targets: "vim"},
		{name: "missing, with version", status: statusFile, want: &pkg{Name: "vim", Version: "9"}, lines: "+vim 9", targets: "vim=9"},
		{name: "provided by chrony", status: statusFile, want: &pkg{Name: "time-daemon"}},
		{name: "remove", status: statusFile, want: &pkg{Name: "nano", Absent: true}, lines: "-nano 7.2-1", targets: "nano-"},
		{name: "removed", status: statusFile, want: &pkg{Name: "oldconf", Absent: true}},
		{name: "only its configuration", status: statusFile, want: &pkg{Name: "oldconf"}, lines: "+oldconf", targets: "oldconf"},
		{name: "interrupted", status: statusFile, interrupted: true, want: &pkg{Name: "nano"}, lines: "dpkg was interrupted"},
		{name: "half configured", status: "Package: nano\nStatus: install ok half-configured\nVersion: 1\n",
			want: &pkg{Name: "nano"}, lines: "nano is half-configured\n+nano", targets: "nano"},
		{name: "triggers", status: "Package: nano\nStatus: install ok triggers-pending\nVersion: 1\n",
			want: &pkg{Name: "nano", Version: "1"}, lines: "nano is in triggers-pending"},
	} {
		p := newPackages(&desired.State{Pool: &agentv1.PoolComponent{}}, &host.Host{}, defaultLimits)
		p.want = []*agentv1.Package{c.want}
		in, err := parseStatus(strings.NewReader(c.status))
		if err != nil {
			t.Fatal(err)
		}
		if c.interrupted {
			in.troubles = append(in.troubles, "dpkg was interrupted")
		}
		got := p.diff(in, &packageNotes{})
		var targets []string
		for _, t := range got.install {
			targets = append(targets, strings.TrimSuffix(t.name+"="+t.version, "="))
		}
		for _, name := range got.remove {
			targets = append(targets, name+"-")
		}
		if strings.Join(got.lines, "\n") != c.lines || strings.Join(targets, " ") != c.targets {
			t.Errorf("%s: diff %q and targets %q, want %q and %q", c.name, got.lines, targets, c.lines, c.targets)
		}
		if got.repair != (strings.Contains(c.lines, "half") || strings.Contains(c.lines, "triggers") || c.interrupted) {
			t.Errorf("%s: repair %v", c.name, got.repair)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(statusFile))
	f.Fuzz(func(t *testing.T, content []byte) {
		in, err := parseStatus(bytes.NewReader(content))
		if err != nil {
			t.Fatal(err)
		}
		for name := range in.versions {
			if name == "" || strings.ContainsAny(name, "\n") {
				t.Errorf("package %q", name)
			}
		}
	})
}

// The agent adds the packages that other settings need: nftables for the firewall, and sudo for an administrator. The manifest's own
// entry for chrony keeps its version.
func TestImplied(t *testing.T) {
	s := &desired.State{Pool: &agentv1.PoolComponent{
		Packages: []*agentv1.Package{{Name: "chrony", Version: "4.3-2"}},
		Firewall: &agentv1.Firewall{Enabled: true},
		Users:    []*agentv1.User{{Name: "ada", Admin: true}},
	}}
	var got []string
	for _, p := range wanted(s) {
		got = append(got, p.Name+p.Version)
	}
	if want := []string{"chrony4.3-2", "nftables", "sudo"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// machine is a fake host with a dpkg status file. Its fake apt-get adds the requested packages to that file, and checks that the
// agent's policy-rc.d is in place.
type machine struct {
	*testing.T
	host     host.Host
	commands *hosttest.Commands
}

func newMachine(t *testing.T) *machine {
	h, c, _ := hosttest.New(t)
	m := &machine{t, h, c}
	m.write(statusPath, statusFile)
	m.fakeOutput("")
	m.write(packager.ListsDir+"/deb.example.org_debian_dists_bookworm_InRelease", "")
	m.commands.On("apt-get", func(call hosttest.Call) (host.Result, error) {
		mine, err := policyIsOurs(&m.host)
		if !mine || err != nil {
			t.Errorf("%s runs without the policy: %v", call.Line, err)
		}
		if _, targets, ok := strings.Cut(call.Line, " install "); ok {
			for name := range strings.FieldsSeq(targets) {
				m.write(statusPath, m.read(statusPath)+"\nPackage: "+name+"\nStatus: install ok installed\nVersion: 1\n")
			}
		}
		return host.Result{}, nil
	})
	return m
}

func (m *machine) path(name string) string { return filepath.Join(m.host.Root, name) }

func (m *machine) write(name, content string) {
	m.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(m.path(name)), 0o755), os.WriteFile(m.path(name), []byte(content), 0o644)); err != nil {
		m.Fatal(err)
	}
}

func (m *machine) read(name string) string {
	m.Helper()
	b, err := os.ReadFile(m.path(name))
	if err != nil {
		m.Fatal(err)
	}
	return string(b)
}

func (m *machine) resource(names ...string) *packages {
	s := &desired.State{Pool: &agentv1.PoolComponent{}}
	for _, n := range names {
		s.Pool.Packages = append(s.Pool.Packages, &agentv1.Package{Name: n})
	}
	return New(s, &m.host)[0].(*packages)
}

// commandsRun returns the apt-get commands that were run, without options.
func (m *machine) commandsRun() []string {
	var list []string
	for _, line := range m.commands.Lines() {
		for _, verb := range []string{"update", "install", "--configure"} {
			if _, rest, ok := strings.Cut(line, " "+verb); ok {
				list = append(list, verb+rest)
			}
		}
	}
	return list
}

func TestOneTransaction(t *testing.T) {
	m := newMachine(t)
	r := m.resource("vim", "curl", "nano")
	if d, err := r.Check(t.Context()); err != nil || d.Diff != "+vim\n+curl" {
		t.Fatalf("Check before Apply = %q, %v, want +vim and +curl", d.Diff, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
	}
	if diff := cmp.Diff([]string{"install vim curl"}, m.commandsRun()); diff != "" {
		t.Error(diff)
	}
	if hasStalePolicy(&m.host) {
		t.Error("policy-rc.d was not removed")
	}
	m.commands.Reset()
	if err := r.Apply(t.Context()); err != nil || len(m.commands.Lines()) > 0 {
		t.Errorf("nothing to do, but ran %v, %v", m.commands.Lines(), err)
	}
}

func TestUpdateOnlyWhenNeeded(t *testing.T) {
	future := time.Now().Add(time.Hour)
	for _, c := range []struct {
		name    string
		prepare func(m *machine)
		want    []string
	}{
		{"fresh lists", func(*machine) {}, []string{"install vim"}},
		{"no lists", func(m *machine) { os.RemoveAll(m.path(packager.ListsDir)) }, []string{"update", "install vim"}},
		{"newer sources", func(m *machine) {
			m.write("/etc/apt/sources.list.d/a.sources", "")
			os.Chtimes(m.path("/etc/apt/sources.list.d/a.sources"), future, future)
		}, []string{"update", "install vim"}},
		{"unknown package", func(m *machine) {
			tried := false
			m.commands.On("apt-get", func(call hosttest.Call) (host.Result, error) {
				if strings.Contains(call.Line, " install ") && !tried {
					tried = true
					return host.Result{Exit: 100, Stderr: []byte("E: Unable to locate package vim\n")}, nil
				}
				return host.Result{}, nil
			})
		}, []string{"install vim", "update", "install vim"}},
	} {
		m := newMachine(t)
		c.prepare(m)
		if err := m.resource("vim").Apply(t.Context()); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if diff := cmp.Diff(c.want, m.commandsRun()); diff != "" {
			t.Errorf("%s: %s", c.name, diff)
		}
	}
}

// nftables is installed even though a misspelt package fails the transaction.
// Safeguard: A package that fails to install does not block those that the machine's protection needs.
func TestWhatIsImpliedComesAlone(t *testing.T) {
	m := newMachine(t)
	m.commands.On("apt-get", func(call hosttest.Call) (host.Result, error) {
		if strings.Contains(call.Line, "vmi") {
			return host.Result{Exit: 100, Stderr: []byte("E: Unable to locate package vmi\n")}, nil
		}
		return host.Result{}, nil
	})
	s := &desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "vmi"}}, Firewall: &agentv1.Firewall{Enabled: true}}}
	if err := New(s, &m.host)[0].Apply(t.Context()); !errs.Is(err, errs.NotFound) {
		t.Errorf("Apply = %v, want NotFound", err)
	}
	if got := m.commandsRun(); got[len(got)-1] != "install nftables" {
		t.Errorf("ran %q, want install nftables last", got)
	}
}

func TestFailuresAreNamed(t *testing.T) {
	for stderr, want := range map[string]errs.Kind{
		"E: Could not get lock /var/lib/dpkg/lock-frontend. It is held by process 1 (apt)": errs.Unavailable,
		"dpkg: error: dpkg frontend lock was locked by another process with pid 7":         errs.Unavailable,
		"E: Unable to locate package vim":                                                  errs.NotFound,
		"E: Version '9' for 'vim' was not found":                                           errs.NotFound,
		"Temporary failure resolving 'deb.example.org'":                                    errs.Unavailable,
		"W: GPG error: NO_PUBKEY 123":                                                      errs.Denied,
		"E: Unable to correct problems, you have held broken packages.":                    errs.Conflict,
		"write error: No space left on device":                                             errs.Exhausted,
		"dpkg: error processing package vim":                                               errs.Internal,
	} {
		m := newMachine(t)
		m.commands.Fail("apt-get", 100, stderr)
		err := m.resource("vim").Apply(t.Context())
		if !errs.Is(err, want) {
			t.Errorf("%s: kind %s: %v, want %s", stderr, errs.KindOf(err), err, want)
		}
		if want != errs.Internal && errs.HintOf(err) == "" {
			t.Errorf("%s: no hint", stderr)
		}
		if hasStalePolicy(&m.host) {
			t.Errorf("%s: the policy stayed", stderr)
		}
	}
}

func TestAfterACrash(t *testing.T) {
	m := newMachine(t)
	m.write(policyPath, "#!/bin/sh\n# of the admin\nexit 0\n")
	if err := denyServices(&m.host); err != nil { // The agent crashes before it removes its policy.
		t.Fatal(err)
	}
	m.write(updatesPath+"/0001", "")
	m.commands.On("dpkg", func(hosttest.Call) (host.Result, error) {
		return host.Result{}, os.Remove(m.path(updatesPath + "/0001"))
	})
	r := m.resource("nano")
	d, err := r.Check(t.Context())
	if err != nil || !strings.Contains(d.Diff, "dpkg was interrupted") || !strings.Contains(d.Diff, "services cannot start") {
		t.Errorf("Check before Apply = %q, %v, want the interruption and the stale policy", d.Diff, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
	}
	if diff := cmp.Diff([]string{"--configure -a"}, m.commandsRun()); diff != "" {
		t.Error(diff)
	}
	if !strings.Contains(m.read(policyPath), "of the admin") {
		t.Error("the admin's policy was lost")
	}
}

// The administrator's policy-rc.d is restored even if the agent crashed between saving and replacing it.
func TestPolicyOfTheAdmin(t *testing.T) {
	m := newMachine(t)
	m.write(policyPath, "#!/bin/sh\n# of the admin\nexit 0\n")
	if err := keepPolicy(&m.host); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(m.read(policyPath), "of the admin") {
		t.Error("there is no policy for a moment")
	}
	if err := allowServices(&m.host); err != nil {
		t.Fatal(err)
	}
	if hasStalePolicy(&m.host) || !strings.Contains(m.read(policyPath), "of the admin") {
		t.Error("the administrator's policy was not restored")
	}
}

func BenchmarkCheck(b *testing.B) {
	h, _, _ := hosttest.New(b)
	if err := os.MkdirAll(filepath.Join(h.Root, "var/lib/dpkg"), 0o755); err != nil {
		b.Fatal(err)
	}
	big := strings.Repeat(statusFile+"\n", 300)
	if err := os.WriteFile(filepath.Join(h.Root, statusPath), []byte(big), 0o644); err != nil {
		b.Fatal(err)
	}
	s := &desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "nano"}}}}
	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			if d, err := New(s, &h)[0].Check(b.Context()); err != nil || !d.Empty() {
				b.Fatal(d, err)
			}
		}
	})
	r := New(s, &h)[0]
	b.Run("again", func(b *testing.B) {
		for b.Loop() {
			if d, err := r.Check(b.Context()); err != nil || !d.Empty() {
				b.Fatal(d, err)
			}
		}
	})
}

func TestHoldsKeepDnfConfPrivate(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, dnfConf, "[main]\nproxy_password=hunter2\n")
	if err := errors.Join(os.Chmod(h.Root+dnfConf, 0o600), (&dnf{host: &h}).setHolds(t.Context(), []string{"vim"}, nil)); err != nil {
		t.Fatal(err)
	}
	if st, err := conffile.Stat(&h, dnfConf); err != nil || st.Mode&0o777 != 0o600 {
		t.Errorf("mode %o, %v, want 600", st.Mode, err)
	}
}
