//go:build machine

package pkg

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// withArchives returns a machine with two signed archives: /stable has versions 1.9 and 1.10 of the package tool, and /next, a
// release of its own, has version 2.
func withArchives(t *testing.T) *host.Host {
	t.Helper()
	h := hosttest.Debian(t)
	for suite, versions := range map[string][]string{"stable": {"1.9", "1.10"}, "next": {"2"}} {
		a := hosttest.NewArchive(t, h.Root+"/"+suite)
		a.Suite = suite
		for _, version := range versions {
			a.Add("main", "tool", version, "", nil)
		}
		a.Publish()
		hosttest.Write(t, h, "/etc/apt/trusted.gpg.d/"+suite+".asc", a.Key)
		hosttest.Write(t, h, "/etc/apt/sources.list.d/"+suite+".list", "deb file:/"+suite+" "+suite+" main\n")
	}
	return &h
}

// wantTool returns a state with the package tool, which may be tied to the repository stable.
func wantTool(repository string) *desired.State {
	return &desired.State{Pool: &agentv1.PoolComponent{
		Repositories: []*agentv1.Repository{{Name: "stable", Uris: []string{"file:///stable/"}, Suites: []string{"stable"}, Components: []string{"main"}}},
		Packages:     []*agentv1.Package{{Name: "tool", Repository: repository}, {Name: "chrony", Absent: true}},
	}}
}

// apt's option names are case-insensitive, so this setting must select version 1.10 from stable instead of version 2 from next.
func TestDefaultReleaseInLowerCase(t *testing.T) {
	h := withArchives(t)
	hosttest.Write(t, *h, "/etc/apt/apt.conf.d/release", `apt::default-release "stable";`)
	apply(t, h, wantTool(""))
	if got := string(read(t, h, "/opt/tool")); got != "1.10\n" {
		t.Errorf("got version %q, want 1.10", got)
	}
}

// Safeguard: A mistyped package name changes no other package.
func TestMistypedNameChangesNoOtherPackage(t *testing.T) {
	h := withArchives(t)
	mistype := func(name string) {
		s := wantTool("")
		s.Pool.Packages[0].Name = name
		if err := New(s, h)[0].Apply(t.Context()); err == nil {
			t.Errorf("%s was installed", name)
		}
	}
	// By default, apt-get would treat "too." as a regular expression and install tool.
	mistype("too.")
	apply(t, h, wantTool("")) // It fails if tool is there already.
	// By default, apt-get would treat "tool-" as a request to remove tool. Reading the file shows that it is still installed.
	mistype("tool-")
	read(t, h, "/opt/tool")
}

func TestAutomaticRemovalBlocksNoInstallation(t *testing.T) {
	h := withArchives(t)
	hosttest.Write(t, *h, "/etc/apt/apt.conf.d/tidy", "APT::Get::AutomaticRemove true;")
	apply(t, h, wantTool(""))
}

// A package that is tied to the repository stable gets the newest version there, although the repository next has version 2.
func TestNewestVersionOfTheRepository(t *testing.T) {
	h := withArchives(t)
	apply(t, h, wantTool("stable"))
	if got := string(read(t, h, "/opt/tool")); got != "1.10\n" {
		t.Errorf("got version %q, want 1.10", got)
	}
}

// apt's hooks must run even during the first boot, when the agent skips fsync for speed.
func TestHooksRun(t *testing.T) {
	h := withArchives(t)
	hosttest.Write(t, *h, cloudinit.FirstBootPath, "")
	hosttest.Write(t, *h, "/etc/apt/apt.conf.d/hooks", `DPkg::Pre-Install-Pkgs {"cat >/dev/null; echo before >>/hooks";}; DPkg::Post-Invoke {"echo after >>/hooks";};`)
	apply(t, h, wantTool(""))
	if got, want := string(read(t, h, "/hooks")), "before\nafter\n"; got != want {
		t.Errorf("the hooks wrote %q, want %q", got, want)
	}
}

// fsyncTracer records the calls of fsync, with their files, in a log.
type fsyncTracer struct{ root, log string }

func (c fsyncTracer) Run(ctx context.Context, cmd host.Command) (host.Result, error) {
	cmd.Args = append([]string{"-f", "-y", "-A", "--seccomp-bpf", "-e", "trace=fsync", "-o", c.log, "chroot", c.root, cmd.Path}, cmd.Args...)
	cmd.Path = "strace"
	return host.Processes{}.Run(ctx, cmd)
}

// TestAdoptedMachineSyncs shows that dpkg syncs what it unpacks unless the machine is in its first boot, whatever the image says, and
// its database always.
// Safeguard: dpkg skips syncing a package's files during a first boot, but not on an adopted machine, and syncs its database on both.
func TestAdoptedMachineSyncs(t *testing.T) {
	for _, adopted := range []bool{true, false} {
		h, log := withArchives(t), filepath.Join(t.TempDir(), "calls")
		if adopted {
			hosttest.Write(t, *h, "/etc/dpkg/dpkg.cfg.d/image", "force-unsafe-io\n")
		} else {
			hosttest.Write(t, *h, cloudinit.FirstBootPath, "")
		}
		h.Commands = fsyncTracer{h.Root, log}
		apply(t, h, wantTool(""))
		calls, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		for file, want := range map[string]bool{"/opt/tool": adopted, "/dpkg/status": true, "/info/tool.list": true, "/tmp.ci/control": true} {
			if got := regexp.MustCompile(`fsync\(.*` + file).Match(calls); got != want {
				t.Errorf("adopted %v: %s synced %v, want %v", adopted, file, got, want)
			}
		}
	}
}
