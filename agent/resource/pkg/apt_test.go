package pkg

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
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
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// dpkg skips fsync only if the first-boot marker exists, and unsyncedPath exists for exactly that transaction.
func TestOnlyTheFirstBootIsUnsynced(t *testing.T) {
	for first, option := range map[bool]string{true: "--force-unsafe-io", false: "--refuse-unsafe-io"} {
		m := newMachine(t)
		if first {
			m.write(cloudinit.FirstBootPath, "")
		}
		m.commands.On("apt-get", func(call hosttest.Call) (host.Result, error) {
			if noted := conffile.Exists(&m.host, unsyncedPath); noted != first || !strings.Contains(call.Line, option) {
				t.Errorf("first boot %v: noted %v, ran %s", first, noted, call.Line)
			}
			return host.Result{}, nil
		})
		if err := m.resource("vim").Apply(t.Context()); err != nil || conffile.Exists(&m.host, unsyncedPath) {
			t.Errorf("first boot %v: Apply = %v, want success and unsyncedPath removed", first, err)
		}
	}
}

// fakeOutput sets the output of the commands that write their output to a file.
func (m *machine) fakeOutput(text string) {
	m.commands.On("sh", func(hosttest.Call) (host.Result, error) {
		m.write(outputPath, text)
		return host.Result{}, nil
	})
}

// An apt-get that hangs is killed together with its children, and the agent's policy-rc.d is removed.
func TestHungAptGet(t *testing.T) {
	m := newMachine(t)
	pids := m.path("/pids")
	fake := filepath.Join(t.TempDir(), "apt-get")
	if err := os.WriteFile(fake, []byte("#!/bin/sh\nsleep 1000 &\necho $! $$ >"+pids+"\nwait\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	m.host.Commands = programSubstitute{"apt-get", fake}
	s := &desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "vim"}}}}
	l := defaultLimits
	l.transaction = 300 * time.Millisecond
	err := newPackages(s, &m.host, l).Apply(t.Context())
	if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "killed with its process group") {
		t.Errorf("kind %s: %v, want Unavailable because it was killed", errs.KindOf(err), err)
	}
	for pid := range strings.FieldsSeq(m.read("/pids")) {
		alive := func() bool {
			stat, err := os.ReadFile("/proc/" + pid + "/stat")
			return err == nil && !strings.Contains(string(stat), ") Z ")
		}
		for end := time.After(10 * time.Second); alive(); {
			select {
			case <-end:
				t.Fatalf("process %s was not killed", pid)
			case <-time.After(time.Millisecond):
			}
		}
	}
	if hasStalePolicy(&m.host) {
		t.Error("the policy stayed")
	}
}

// programSubstitute runs another program in the place of one.
type programSubstitute struct{ name, by string }

func (r programSubstitute) Run(ctx context.Context, c host.Command) (host.Result, error) {
	if c.Path == r.name {
		c.Path = r.by
	}
	return host.Processes{}.Run(ctx, c)
}

// While another process holds a lock of the package manager, Apply times out with an error that names the process.
func TestLocksAreWaitedFor(t *testing.T) {
	short := defaultLimits
	short.lock, short.update = 50*time.Millisecond, 50*time.Millisecond
	for _, lock := range []string{packager.FrontendLock, packager.ListsDir + "/lock"} {
		t.Run(filepath.Base(lock), func(t *testing.T) {
			m := newMachine(t)
			if err := os.RemoveAll(m.path(packager.ListsDir)); err != nil { // forces an update of the lists
				t.Fatal(err)
			}
			m.write(lock, "")
			pid, free := lockInOtherProcess(t, m.path(lock))
			m.write(fmt.Sprintf("/proc/%d/comm", pid), "unattended-upgr\n")
			r := newPackages(&desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "vim"}}}}, &m.host, short)
			err := r.Apply(t.Context())
			if want := fmt.Sprintf("unattended-upgr (process %d) holds %s", pid, lock); !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), want) {
				t.Errorf("kind %s: %v, want Unavailable with %q", errs.KindOf(err), err, want)
			}
			free()
			if err := r.Apply(t.Context()); err != nil {
				t.Errorf("the lock is free: %v", err)
			}
		})
	}
}

// lockInOtherProcess starts a process that locks the file until free is called.
func lockInOtherProcess(t *testing.T, path string) (pid int, free func()) {
	t.Helper()
	holder := exec.Command("perl", "-e", `use Fcntl; open(F, "+<", $ARGV[0]) or die; my $p = pack("ssx4qqlx4", F_WRLCK, 0, 0, 0, 0); fcntl(F, F_SETLK, $p) or die; $|=1; print "x"; <STDIN>`, path)
	in, err := holder.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := holder.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return holder.Process.Pid, func() {
		if err := errors.Join(in.Close(), holder.Wait()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestHoldAndRepository(t *testing.T) {
	m := newMachine(t)
	m.commands.On("dpkg --set-selections", func(call hosttest.Call) (host.Result, error) {
		for line := range strings.Lines(call.Stdin) {
			f := strings.Fields(line)
			other := map[string]string{"hold": "install", "install": "hold"}[f[1]]
			m.write(statusPath, strings.Replace(m.read(statusPath), "Package: "+f[0]+"\nStatus: "+other, "Package: "+f[0]+"\nStatus: "+f[1], 1))
		}
		return host.Result{}, nil
	})
	m.fakeOutput("nano | 7.10-1 | https://own.example/deb x/main amd64 Packages\nnano | 7.2-1 | https://own.example/deb x/main amd64 Packages\n")
	s := &desired.State{Pool: &agentv1.PoolComponent{
		Repositories: []*agentv1.Repository{{Name: "own", Uris: []string{"https://user:pw@own.example/deb/"}, Suites: []string{"x"}, Components: []string{"main"}}},
		Packages:     []*agentv1.Package{{Name: "nano", Hold: true, Repository: "own"}, {Name: "chrony"}},
	}}
	// The repository has the installed version, so only the apt hold is added.
	r := New(s, &m.host)[0]
	if d, err := r.Check(t.Context()); err != nil || d.Diff != "nano 7.2-1: not known to come from repository own\n+nano held" {
		t.Errorf("Check = %q, %v, want an unknown origin and a missing apt hold", d.Diff, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if lines := m.commands.Lines(); !slices.Equal(lines[1:], []string{"dpkg --set-selections"}) {
		t.Errorf("ran %q, want only the query and dpkg --set-selections", lines)
	}
	// A restarted agent remembers the origin, and releases only its own apt holds.
	if d, err := New(s, &m.host)[0].Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check = %q, %v, want no diff", d.Diff, err)
	}
	s.Pool.Packages[0].Hold = false
	r = New(s, &m.host)[0]
	if d, err := r.Check(t.Context()); err != nil || d.Diff != "-nano held" {
		t.Errorf("Check = %q, %v, want -nano held", d.Diff, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.Pool.Packages[0].Repository = "none"
	if err := New(s, &m.host)[0].Apply(t.Context()); !errs.Is(err, errs.Invalid) {
		t.Errorf("unknown repository: %v, want Invalid", err)
	}
	// Redefining the repository triggers a new query, and its newest version replaces a version that it does not have.
	s.Pool.Packages[0].Repository = "own"
	s.Pool.Repositories[0].Uris = append(s.Pool.Repositories[0].Uris, "https://own.example/deb")
	m.write(statusPath, strings.Replace(m.read(statusPath), "Version: 7.2-1", "Version: 9", 1))
	m.commands.Reset()
	m.commands.Answer("apt-get", "")
	if err := New(s, &m.host)[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"install nano=7.10-1"}, m.commandsRun()); diff != "" {
		t.Error(diff)
	}
}
