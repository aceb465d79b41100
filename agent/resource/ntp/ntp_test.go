package ntp

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/formertime"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const debian = `confdir /etc/chrony/conf.d
# Use Debian vendor zone.
pool 2.debian.pool.ntp.org iburst
sourcedir /run/chrony-dhcp
makestep 1 3
`

const disabled = `confdir /etc/chrony/conf.d
# Use Debian vendor zone.
#provisionr# pool 2.debian.pool.ntp.org iburst
sourcedir /run/chrony-dhcp
#provisionr# makestep 1 3
`

func TestMainConfEditIsIdempotentAndReversible(t *testing.T) {
	if diff := cmp.Diff(disabled, string(editMainConf([]byte(debian), true, "", ""))); diff != "" {
		t.Error(diff)
	}
	lines := rapid.SliceOf(rapid.SampledFrom([]string{"pool a\n", "server b\n", " makestep 1 3\n", "# pool c\n", "poolish\n", "\n", "pool"}))
	rapid.Check(t, func(t *rapid.T) {
		text := []byte(strings.Join(lines.Draw(t, "lines"), ""))
		off := editMainConf(text, true, "", "")
		if got := editMainConf(off, true, "", ""); string(got) != string(off) {
			t.Fatalf("not stable: %q", got)
		}
		if got := editMainConf(off, false, "", ""); string(got) != string(text) {
			t.Fatalf("reverted to %q, want %q", got, text)
		}
	})
}

// Ubuntu keeps its default time servers in sources.d. The agent disables that directory unless the manifest puts a file there.
func TestFurtherSources(t *testing.T) {
	const further = "sourcedir /etc/chrony/sources.d\n"
	for name, off := range map[string]bool{"/etc/chrony/sources.d/own.sources": false, "/etc/motd": true} {
		h, u := newHost(t, vmCapabilities)
		u.Set(unit, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
		hosttest.Write(t, *h, mainPath, further)
		s := &desired.State{Machine: &agentv1.MachineComponent{NtpServers: []string{"10.0.0.1"}}, Pool: &agentv1.PoolComponent{Files: []*agentv1.File{{Path: name}}}}
		if err := New(s, h)[0].Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(filepath.Join(h.Root, mainPath)); err != nil || strings.HasPrefix(string(b), mark) != off {
			t.Errorf("with file %s: %s, %v, want commented out: %t", name, b, err, off)
		}
		mustConverge(t, h)
		if b, err := os.ReadFile(filepath.Join(h.Root, mainPath)); err != nil || string(b) != further {
			t.Errorf("without servers: %s, %v, want the original", b, err)
		}
	}
}

const (
	unit       = "chrony.service"
	ownPath    = "/etc/chrony/conf.d/provisionr.conf"
	mainPath   = "/etc/chrony/chrony.conf"
	dropInPath = "/etc/systemd/system/chrony.service.d/provisionr.conf"
)

func TestChoose(t *testing.T) {
	for _, c := range []struct {
		name  string
		facts facts
		want  daemon
	}{
		{"Debian with the default packages", facts{chronyWanted: true, debian: true}, debianChrony},
		{"Debian, chrony to be installed in place of timesyncd", facts{chronyWanted: true, timesyncd: true}, debianChrony},
		{"Ubuntu 24.04's image", facts{timesyncd: true}, timesyncd},
		{"Ubuntu with both", facts{debian: true, timesyncd: true}, debianChrony},
		{"chrony not wanted", facts{chronyUnwanted: true, timesyncd: true}, timesyncd},
		{"chrony not wanted, and still there", facts{chronyUnwanted: true, debian: true, timesyncd: true}, timesyncd},
		{"nothing wanted", facts{chronyUnwanted: true}, daemon{}},
		{"Fedora and Rocky", facts{fedora: true, dnf: true}, fedoraChrony},
		{"Fedora, to be installed", facts{chronyWanted: true, dnf: true}, fedoraChrony},
		{"nothing there", facts{}, debianChrony},
	} {
		if got := choose(c.facts); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got.unit, c.want.unit)
		}
	}
}

func TestFedoraIncludesOurPart(t *testing.T) {
	const before = "# Use public servers\npool 2.fedora.pool.ntp.org iburst\nmakestep 1.0 3\nrtcsync"
	const after = "# Use public servers\n#provisionr# pool 2.fedora.pool.ntp.org iburst\n#provisionr# makestep 1.0 3\nrtcsync\ninclude /etc/chrony.d/provisionr.conf\n"
	on := editMainConf([]byte(before), true, fedoraChrony.include, "")
	if diff := cmp.Diff(after, string(on)); diff != "" {
		t.Error(diff)
	}
	if again := editMainConf(on, true, fedoraChrony.include, ""); string(again) != after {
		t.Errorf("a second edit changed the file: %q", again)
	}
	if off := editMainConf(on, false, fedoraChrony.include, ""); string(off) != before+"\n" {
		t.Errorf("reverted to %q, want the original", off)
	}
}

// systemd-timesyncd is configured on any machine, but is not started in a container, which may not set the clock.
func TestTimesyncd(t *testing.T) {
	for capabilities, log := range map[string][]string{
		vmCapabilities: {"daemon-reload", "restart " + timesyncd.unit}, containerCapabilities: {"daemon-reload"},
	} {
		h, u := newHost(t, capabilities)
		u.Set(timesyncd.unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
		mustConverge(t, h, "10.0.0.1", "ntp.example")
		own, err := os.ReadFile(filepath.Join(h.Root, timesyncd.ownPath))
		if want := "# Managed by provisionr-agent.\n[Time]\nNTP=\nNTP=10.0.0.1 ntp.example\nFallbackNTP=\nPollIntervalMaxSec=64\n"; err != nil || string(own) != want {
			t.Errorf("agent's file = %q, %v, want %q", own, err, want)
		}
		if got := u.Log(); !slices.Equal(got, log) {
			t.Errorf("units: %v, want %v", got, log)
		}
	}
}

func TestPools(t *testing.T) {
	want := "# Managed by provisionr-agent.\nserver a iburst minpoll 4 maxpoll 6\npool b iburst\nmakestep 0.1 3\n"
	if got := string(sources([]string{"a"}, []string{"b"}, false)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// If the image has a time source with the option "prefer", the pool's servers need "prefer trust" to take precedence.
func TestOurSourcesOutrankThoseThatTheImagePrefers(t *testing.T) {
	const preferred = "server 169.254.169.123 prefer iburst\n"
	const listed = "/etc/chrony/conf.d/listed.conf"
	for _, c := range []struct {
		file, content string
		want          bool
	}{
		{"/etc/chrony/conf.d/00-cpc.conf", preferred, true},
		{"/run/chrony.d/link-local.sources", preferred, true},
		// The preferred source is commented out.
		{"/etc/chrony/conf.d/00-cpc.conf", "\n# " + preferred + "server a iburst\n", false},
		// The file is from the manifest, so its preference is respected.
		{listed, preferred, false},
	} {
		h, u := newHost(t, vmCapabilities)
		u.Set(unit, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
		hosttest.Write(t, *h, c.file, c.content)
		pool := &agentv1.PoolComponent{Files: []*agentv1.File{{Path: listed}}}
		r := New(&desired.State{Machine: &agentv1.MachineComponent{NtpServers: []string{"10.0.0.1"}}, Pool: pool}, h)[0]
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if own, err := h.ReadFile(ownPath); err != nil || strings.Contains(string(own), " prefer trust\n") != c.want {
			t.Errorf("beside %s with %q: %q, %v, want prefer trust: %t", c.file, c.content, own, err, c.want)
		}
		// A file that agent 0.2.0 wrote without "prefer trust" must stay unchanged.
		hosttest.Write(t, *h, ownPath, string(sources([]string{"10.0.0.1"}, nil, false)))
		if err := os.Chtimes(filepath.Join(h.Root, c.file), time.Time{}, time.Unix(1, 0)); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("beside %s, an upgrade from 0.2.0 changes %q, %v", c.file, d.Diff, err)
		}
	}
}

// These are capability bounding sets, as in /proc/1/status. A container lacks CAP_SYS_TIME.
const vmCapabilities, containerCapabilities = "000001ffffffffff", "00000000a80425fb"

// newHost returns a fake Debian host with the given capability bounding set.
func newHost(t *testing.T, capabilities string) (*host.Host, *hosttest.Units) {
	t.Helper()
	h, _, u := hosttest.New(t)
	for name, content := range map[string]string{
		"proc/1/status": "Name:\tagent\nCapBnd:\t" + capabilities + "\n", "etc/chrony/chrony.conf": debian,
	} {
		on := filepath.Join(h.Root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(on), 0o755), os.WriteFile(on, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return &h, u
}

func mustConverge(t *testing.T, h *host.Host, servers ...string) {
	t.Helper()
	r := New(&desired.State{Machine: &agentv1.MachineComponent{NtpServers: servers}, Pool: &agentv1.PoolComponent{}}, h)[0]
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

// Apply configures, restarts and enables chrony. In a container it also adds a drop-in that makes chronyd only observe the clock.
func TestConverge(t *testing.T) {
	for _, c := range []struct {
		name, capabilities string
		wantDropIn         bool
	}{{"virtual machine", vmCapabilities, false}, {"container", containerCapabilities, true}} {
		t.Run(c.name, func(t *testing.T) {
			h, u := newHost(t, c.capabilities)
			u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
			mustConverge(t, h, "10.0.0.1", "ntp.example")
			own, err := os.ReadFile(filepath.Join(h.Root, ownPath))
			want := "# Managed by provisionr-agent.\nserver 10.0.0.1 iburst minpoll 4 maxpoll 6\nserver ntp.example iburst minpoll 4 maxpoll 6\nmakestep 0.1 3\n"
			if err != nil || string(own) != want {
				t.Errorf("agent's file = %q, %v, want %q", own, err, want)
			}
			if _, err := os.Stat(filepath.Join(h.Root, dropInPath)); (err == nil) != c.wantDropIn {
				t.Errorf("drop-in: %v, want it to exist: %t", err, c.wantDropIn)
			}
			if got := u.Log(); !slices.Equal(got, []string{"daemon-reload", "restart " + unit, "enable " + unit}) {
				t.Errorf("units: %v, want daemon-reload, restart and enable", got)
			}
			// Removing the servers restores the distribution's configuration.
			mustConverge(t, h)
			if b, err := os.ReadFile(filepath.Join(h.Root, mainPath)); err != nil || string(b) != debian {
				t.Errorf("chrony.conf = %q, %v, want the original", b, err)
			}
		})
	}
}

func TestStoppedServiceIsDrift(t *testing.T) {
	h, u := newHost(t, vmCapabilities)
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	mustConverge(t, h, "10.0.0.1")
	u.Set(unit, host.Unit{Load: "loaded", Active: "failed", File: "enabled"})
	mustConverge(t, h, "10.0.0.1")
	if got := u.Log(); got[len(got)-1] != "start "+unit {
		t.Errorf("units: %v, want a start at the end", got)
	}
}

func TestModeOfTheDistributionsFileStays(t *testing.T) {
	h, u := newHost(t, vmCapabilities)
	u.Set(unit, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	if err := os.Chmod(filepath.Join(h.Root, mainPath), 0o640); err != nil {
		t.Fatal(err)
	}
	mustConverge(t, h, "10.0.0.1")
	if st, err := os.Stat(filepath.Join(h.Root, mainPath)); err != nil || st.Mode() != 0o640 {
		t.Errorf("mode %v, %v, want 0640", st.Mode(), err)
	}
}

// An include line for the agent's file is added only if chrony.conf does not already read that directory.
func TestChronyReadsOurFileExactlyOnce(t *testing.T) {
	for conf, added := range map[string]bool{
		"server 192.0.2.1 prefer iburst\n":            true,
		"# confdir /etc/chrony/conf.d\n":              true,
		"confdir /run/chrony.d /etc/chrony/conf.d/\n": false,
		"include /etc/chrony/conf.d/*.conf\n":         false,
	} {
		h, u := newHost(t, vmCapabilities)
		u.Set(unit, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
		hosttest.Write(t, *h, mainPath, conf)
		mustConverge(t, h, "10.0.0.1")
		if got, err := h.ReadFile(mainPath); err != nil || strings.Contains(string(got), "include "+ownPath) != added {
			t.Errorf("%q became %q, %v", conf, got, err)
		}
		mustConverge(t, h)
		if got, err := h.ReadFile(mainPath); err != nil || string(got) != conf {
			t.Errorf("%q came back as %q, %v", conf, got, err)
		}
	}
}

func TestNamedServersOutrankTheHypervisor(t *testing.T) {
	h, u := newHost(t, vmCapabilities)
	u.Set(unit, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	hosttest.Write(t, *h, mainPath, "refclock PHC /dev/ptp_hyperv poll 3 dpoll -2\n")
	mustConverge(t, h, "10.0.0.1")
	if own, err := h.ReadFile(ownPath); err != nil || !strings.Contains(string(own), " prefer trust\n") {
		t.Errorf("agent's file = %q, %v, want prefer trust", own, err)
	}
}

func TestTheManifestsOwnConfigurationGetsNoInclude(t *testing.T) {
	const conf = "refclock PHC /dev/ptp0\n"
	h, u := newHost(t, vmCapabilities)
	u.Set(unit, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	hosttest.Write(t, *h, mainPath, conf)
	pool := &agentv1.PoolComponent{Files: []*agentv1.File{{Path: mainPath}}}
	s := &desired.State{Machine: &agentv1.MachineComponent{NtpServers: []string{"10.0.0.1"}}, Pool: pool}
	if err := New(s, h)[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, err := h.ReadFile(mainPath); err != nil || string(got) != conf {
		t.Errorf("chrony.conf: %q, %v, want it unchanged", got, err)
	}
}

// If chrony replaced another time daemon, it uses that daemon's recorded servers until the pool configures servers of its own.
func TestFormerServersCountUntilThePoolNamesSome(t *testing.T) {
	h, u := newHost(t, vmCapabilities)
	u.Set(unit, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	hosttest.Write(t, *h, formertime.Path, `{"sources":"server former\n"}`)
	for _, named := range [][]string{nil, {"10.0.0.1"}} {
		mustConverge(t, h, named...)
		own, _ := h.ReadFile(ownPath)
		main, _ := h.ReadFile(mainPath)
		if strings.Contains(string(own), "server former") != (named == nil) || string(main) != disabled {
			t.Errorf("with servers %v:\n%s%s", named, own, main)
		}
	}
}
