package user_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/user"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	bobKeysPath  = "home/bob/.ssh/authorized_keys"
	originalKeys = "# by hand\nssh-ed25519 THEIRS bob@home\n"
)

// withBob returns a machine with the pre-existing account bob, who has one key of his own and the UID of the test process.
func withBob(t *testing.T) *machine {
	m := newMachine(t)
	m.write("etc/passwd", fmt.Sprintf("bob:x:%d:%d::/home/bob:/bin/sh\n", os.Getuid(), os.Getgid()))
	m.write(bobKeysPath, originalKeys)
	return m
}

func TestExistingAccountKeepsUnspecifiedSettings(t *testing.T) {
	m := withBob(t)
	m.mustConverge(m.resources(&agentv1.User{Name: "bob", Groups: []string{"sudo"}})[0])
	if got := m.commands.Lines(); len(got) != 1 || got[0] != "usermod --append --groups sudo bob" {
		t.Errorf("ran %q, want only the group added", got)
	}
	if got := m.read(bobKeysPath); got != originalKeys {
		t.Errorf("keys = %q, want them unchanged", got)
	}
}

func TestExistingKeysStayUnlessExclusive(t *testing.T) {
	m := withBob(t)
	bob := &agentv1.User{Name: "bob", SshKeys: []string{"ssh-ed25519 OURS", "ssh-ed25519 THEIRS bob@home"}}
	m.mustConverge(m.resources(bob)[0])
	if got := m.read(bobKeysPath); got != originalKeys+"ssh-ed25519 OURS\n" {
		t.Errorf("keys = %q, want the original and OURS", got)
	}
	bob.SshKeys = []string{"ssh-ed25519 NEW"}
	m.mustConverge(m.resources(bob)[0])
	if got := m.read(bobKeysPath); got != originalKeys+"ssh-ed25519 NEW\n" {
		t.Errorf("keys = %q, want the original and NEW", got)
	}
	bob.ExclusiveKeys = new(true)
	m.mustConverge(m.resources(bob)[0])
	if got := m.read(bobKeysPath); got != "ssh-ed25519 NEW\n" {
		t.Errorf("exclusive: keys = %q, want only NEW", got)
	}
}

// Safeguard: An unlisted account loses only the keys that the agent gave it.
func TestAnAccountThatIsNoLongerListedLosesOurKeysOnly(t *testing.T) {
	m := withBob(t)
	users := []*agentv1.User{{Name: "bob", SshKeys: []string{"ssh-ed25519 OURS"}}, {Name: "ada", SshKeys: []string{"ssh-ed25519 OURS"}}}
	for i := range users {
		m.mustConverge(m.resources(users...)[i])
	}
	// With no accounts in the manifest, the first resource is the one that revokes keys.
	left := m.resources()[0]
	if got := m.mustConverge(left); got != "ssh keys of accounts that are not listed: ada, bob" {
		t.Errorf("diff = %q, want the keys of ada and bob", got)
	}
	if got := m.read(bobKeysPath); got != originalKeys {
		t.Errorf("bob's keys = %q, want the original", got)
	}
	if _, err := os.Stat(filepath.Join(m.host.Root, "home/ada/.ssh/authorized_keys")); !os.IsNotExist(err) {
		t.Errorf("ada's keys: %v, want no file", err)
	}
	// When ada is listed again, the agent still knows that it created the account, and so removes the foreign key.
	m.write("home/ada/.ssh/authorized_keys", "ssh-ed25519 EVIL\n")
	m.mustConverge(m.resources(&agentv1.User{Name: "ada"})[0])
}

// An older agent wrote keys without recording them. Adopt records them, so that they can be revoked.
func TestKeysOfAnEarlierAgentAreOurs(t *testing.T) {
	m := withBob(t)
	m.write("home/eve/.ssh/authorized_keys", "ssh-ed25519 OURS\n")
	m.write("etc/passwd", m.read("etc/passwd")+fmt.Sprintf("eve:x:%d:%d::/home/eve:/bin/sh\n", os.Getuid(), os.Getgid()))
	if err := os.Chmod(filepath.Join(m.host.Root, "home/eve/.ssh/authorized_keys"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := &desired.State{Pool: &agentv1.PoolComponent{Users: []*agentv1.User{{Name: "eve", SshKeys: []string{"ssh-ed25519 OURS"}}, {Name: "bob"}}}}
	for range 2 {
		if err := user.Adopt(s, &m.host); err != nil {
			t.Fatal(err)
		}
		s.Pool.Users[1].SshKeys = []string{"ssh-ed25519 THEIRS bob@home"} // The second Adopt must ignore this.
	}
	if got := m.mustConverge(m.resources()[0]); got != "ssh keys of accounts that are not listed: eve" {
		t.Errorf("diff = %q, want only the keys of eve", got)
	}
}
