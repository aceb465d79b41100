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

// TestOnlyTheFirstBootIsUnsynced shows that dpkg skips syncs only where cloud-init has left its mark, and only under a note.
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
			t.Errorf("first boot %v: the note stayed, or %v", first, err)
		}
	}
}

// answers has the commands whose output goes through a file print a text.
func (m *machine) answers(text string) {
	m.commands.On("sh", func(hosttest.Call) (host.Result, error) {
		m.write(answerPath, text)
		return host.Result{}, nil
	})
}

// TestHungAptGet runs a real program that never ends: it and its children are killed, the lock and the policy are given back.
func TestHungAptGet(t *testing.T) {
	m := newMachine(t)
	pids := m.path("/pids")
	fake := filepath.Join(t.TempDir(), "apt-get")
	if err := os.WriteFile(fake, []byte("#!/bin/sh\nsleep 1000 &\necho $! $$ >"+pids+"\nwait\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	m.host.Commands = replaced{"apt-get", fake}
	s := &desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "vim"}}}}
	l := defaultLimits
	l.transaction = 300 * time.Millisecond
	err := newPackages(s, &m.host, l).Apply(t.Context())
	if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "killed with its process group") {
		t.Errorf("kind %s: %v", errs.KindOf(err), err)
	}
	for pid := range strings.FieldsSeq(m.read("/pids")) {
		alive := func() bool {
			stat, err := os.ReadFile("/proc/" + pid + "/stat")
			return err == nil && !strings.Contains(string(stat), ") Z ")
		}
		for end := time.After(10 * time.Second); alive(); {
			select {
			case <-end:
				t.Fatalf("process %s lives", pid)
			case <-time.After(time.Millisecond):
			}
		}
	}
	if hasStalePolicy(&m.host) {
		t.Error("the policy stayed")
	}
}

// replaced runs another program in the place of one.
type replaced struct{ name, by string }

func (r replaced) Run(ctx context.Context, c host.Command) (host.Result, error) {
	if c.Path == r.name {
		c.Path = r.by
	}
	return host.Processes{}.Run(ctx, c)
}

// TestLocksAreWaitedFor has another process hold a lock of the package manager: who it is is told.
func TestLocksAreWaitedFor(t *testing.T) {
	short := defaultLimits
	short.lock, short.update = 50*time.Millisecond, 50*time.Millisecond
	for _, lock := range []string{packager.FrontendLock, packager.ListsDir + "/lock"} {
		t.Run(filepath.Base(lock), func(t *testing.T) {
			m := newMachine(t)
			if err := os.RemoveAll(m.path(packager.ListsDir)); err != nil { // they are to be fetched
				t.Fatal(err)
			}
			m.write(lock, "")
			pid, free := hold(t, m.path(lock))
			m.write(fmt.Sprintf("/proc/%d/comm", pid), "unattended-upgr\n")
			r := newPackages(&desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "vim"}}}}, &m.host, short)
			err := r.Apply(t.Context())
			if want := fmt.Sprintf("unattended-upgr (process %d) holds %s", pid, lock); !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), want) {
				t.Errorf("kind %s: %v", errs.KindOf(err), err)
			}
			free()
			if err := r.Apply(t.Context()); err != nil {
				t.Errorf("the lock is free: %v", err)
			}
		})
	}
}

// hold has another process hold a lock until it is freed.
func hold(t *testing.T, path string) (pid int, free func()) {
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
	m.answers("nano | 7.10-1 | https://own.example/deb x/main amd64 Packages\nnano | 7.2-1 | https://own.example/deb x/main amd64 Packages\n")
	s := &desired.State{Pool: &agentv1.PoolComponent{
		Repositories: []*agentv1.Repository{{Name: "own", Uris: []string{"https://user:pw@own.example/deb/"}, Suites: []string{"x"}, Components: []string{"main"}}},
		Packages:     []*agentv1.Package{{Name: "nano", Hold: true, Repository: "own"}, {Name: "chrony"}},
	}}
	r := New(s, &m.host)[0]
	if d, err := r.Check(t.Context()); err != nil || d.Text != "nano 7.2-1: not known to come from repository own\n+nano held" {
		t.Errorf("%q, %v", d.Text, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if lines := m.commands.Lines(); !slices.Equal(lines[1:], []string{"dpkg --set-selections"}) {
		t.Errorf("an installed version of the repository: ran %q", lines)
	}
	// A new agent remembers, and releases only what is ours.
	if d, err := New(s, &m.host)[0].Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("%q, %v", d.Text, err)
	}
	s.Pool.Packages[0].Hold = false
	r = New(s, &m.host)[0]
	if d, err := r.Check(t.Context()); err != nil || d.Text != "-nano held" {
		t.Errorf("%q, %v", d.Text, err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.Pool.Packages[0].Repository = "none"
	if err := New(s, &m.host)[0].Apply(t.Context()); !errs.Is(err, errs.Invalid) {
		t.Error(err)
	}
	// Another definition under the name asks again, and its newest version is taken.
	s.Pool.Packages[0].Repository = "own"
	s.Pool.Repositories[0].Uris = append(s.Pool.Repositories[0].Uris, "https://own.example/deb")
	m.write(statusPath, strings.Replace(m.read(statusPath), "Version: 7.2-1", "Version: 9", 1))
	m.commands.Reset()
	m.commands.Answer("apt-get", "")
	if err := New(s, &m.host)[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"install nano=7.10-1"}, m.verbs()); diff != "" {
		t.Error(diff)
	}
}
