package user_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// testUID is a UID other than root's to which the test process may chown files.
var testUID = cmp.Or(os.Getuid(), 1234)

// withAda returns a machine on which the agent has created the account ada.
func withAda(t *testing.T) *machine {
	m := newMachine(t)
	m.write("etc/skel/.profile", "x")
	m.commands.On("useradd --create-home", func(hosttest.Call) (host.Result, error) {
		m.write("etc/passwd", fmt.Sprintf("ada:x:%d:%d::/home/ada:/bin/bash\n", testUID, os.Getgid()))
		m.write("home/ada/.profile", "x")
		return host.Result{}, nil
	})
	m.mustConverge(m.resources(&agentv1.User{Name: "ada", SshKeys: []string{"ssh-ed25519 OURS"}})[0])
	return m
}

// unlistAll converges to a manifest without accounts, and returns the diff of the named account.
func (m *machine) unlistAll(name string) string {
	m.Helper()
	diff := ""
	for _, r := range m.resources() {
		d, err := r.Check(m.Context())
		if err != nil {
			m.Fatal(err)
		}
		if r.Name() == "account/"+name {
			diff = d.Diff
		}
		if !d.Empty() {
			m.mustConverge(r)
		}
	}
	return diff
}

// Safeguard: When an unlisted account that the agent created is deleted, a home directory with data stays.
func TestAnAccountOfOursGoes(t *testing.T) {
	for _, c := range []struct{ name, file, wantDiff string }{
		{"nothing of its own", ".profile", "account ada is not listed any more: it is removed"},
		{"data", "thesis", "account ada is not listed any more: it is removed; its home directory /home/ada stays, with thesis in it"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := withAda(t)
			m.write("home/ada/"+c.file, "x")
			if got := m.unlistAll("ada"); got != c.wantDiff {
				t.Errorf("diff = %q, want %q", got, c.wantDiff)
			}
			_, err := os.Stat(filepath.Join(m.host.Root, "home/ada"))
			if stays := c.file != ".profile"; stays != (err == nil) {
				t.Errorf("home: %v, want it to exist: %t", err, stays)
			}
			if strings.Contains(m.read("etc/passwd"), "ada") {
				t.Error("the account is still there")
			}
		})
	}
}

// Safeguard: An unlisted account stays while a service runs as it.
func TestAnAccountThatServesStays(t *testing.T) {
	for group, serves := range map[string]bool{
		// Only a system service blocks the removal. An SSH session or a user's own unit does not.
		"0::/system.slice/shop.service": true, "0::/system.slice/ssh.service": false, "0::/user.slice/user-1.slice/user@1.service/a.service": false,
	} {
		m := withAda(t)
		m.write("proc/7/cgroup", group+"\n")
		m.write("proc/7/status", fmt.Sprintf("Name: shop\nUid: %d\nGid: 1\n", testUID))
		list := m.resources()
		err := list[len(list)-1].Apply(t.Context())
		if serves && (!errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "shop.service runs as it")) || !serves && err != nil {
			t.Errorf("%s: %v, want a conflict: %t", group, err, serves)
		}
	}
}

func TestExistingAccountIsRestoredWhenUnlisted(t *testing.T) {
	m := withBob(t)
	m.write("bin/zsh", "")
	m.mustConverge(m.resources(&agentv1.User{Name: "bob", Shell: "/bin/zsh"})[0])
	m.commands.On("usermod --shell /bin/sh --gid", func(hosttest.Call) (host.Result, error) {
		m.write("etc/passwd", strings.ReplaceAll(m.read("etc/passwd"), "/bin/zsh", "/bin/sh"))
		return host.Result{}, nil
	})
	if got := m.unlistAll("bob"); got != "account bob is not listed any more: its original shell, home and primary group are restored" {
		t.Errorf("diff = %q, want the original settings restored", got)
	}
	if got := m.unlistAll("bob"); got != "" || !strings.Contains(m.read("etc/passwd"), ":/bin/sh") {
		t.Errorf("again: %q, passwd %s, want no diff and /bin/sh", got, m.read("etc/passwd"))
	}
}

func TestBrokenHomeDoesNotBlockRevokingOtherKeys(t *testing.T) {
	m := newMachine(t)
	keys := []string{"ssh-ed25519 OURS"}
	for _, r := range m.resources(&agentv1.User{Name: "ada", SshKeys: keys}, &agentv1.User{Name: "zoe", SshKeys: keys})[:2] {
		m.mustConverge(r)
	}
	if err := os.RemoveAll(filepath.Join(m.host.Root, "home/ada/.ssh")); err != nil {
		t.Fatal(err)
	}
	m.write("home/ada/.ssh", "not a directory")

	revoke := m.resources()[0]
	if d, err := revoke.Check(t.Context()); err != nil || !strings.HasSuffix(d.Diff, "ada, zoe") {
		t.Errorf("check: %q, %v, want ada and zoe", d.Diff, err)
	}
	if err := revoke.Apply(t.Context()); err == nil || !strings.Contains(err.Error(), "ssh keys of ada") {
		t.Errorf("apply: %v, want an error for ada", err)
	}
	if left, err := m.host.ReadFile("/home/zoe/.ssh/authorized_keys"); err == nil {
		t.Errorf("zoe still has %q", left)
	}
}
