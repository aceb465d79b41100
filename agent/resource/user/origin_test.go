package user_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/user"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	keys   = "home/bob/.ssh/authorized_keys"
	theirs = "# by hand\nssh-ed25519 THEIRS bob@home\n"
)

// withBob makes bob, who was there before us, an account of the tests' own number.
func withBob(t *testing.T) *machine {
	m := newMachine(t)
	m.write("etc/passwd", fmt.Sprintf("bob:x:%d:%d::/home/bob:/bin/sh\n", os.Getuid(), os.Getgid()))
	m.write(keys, theirs)
	return m
}

func TestAnAccountOfBeforeKeepsWhatIsNotGiven(t *testing.T) {
	m := withBob(t)
	m.settle(m.resources(&agentv1.User{Name: "bob", Groups: []string{"sudo"}})[0])
	if got := m.commands.Lines(); len(got) != 1 || got[0] != "usermod --append --groups sudo bob" {
		t.Errorf("ran %q", got)
	}
	if got := m.read(keys); got != theirs {
		t.Errorf("keys %q", got)
	}
}

func TestKeysOfBeforeStay(t *testing.T) {
	m := withBob(t)
	bob := &agentv1.User{Name: "bob", SshKeys: []string{"ssh-ed25519 OURS", "ssh-ed25519 THEIRS bob@home"}}
	m.settle(m.resources(bob)[0])
	if got := m.read(keys); got != theirs+"ssh-ed25519 OURS\n" {
		t.Errorf("with ours: %q", got)
	}
	bob.SshKeys = []string{"ssh-ed25519 NEW"}
	m.settle(m.resources(bob)[0])
	if got := m.read(keys); got != theirs+"ssh-ed25519 NEW\n" {
		t.Errorf("with another: %q", got)
	}
	bob.ExclusiveKeys = proto.Bool(true)
	m.settle(m.resources(bob)[0])
	if got := m.read(keys); got != "ssh-ed25519 NEW\n" {
		t.Errorf("exclusive: %q", got)
	}
}

// Safeguard: An unlisted account loses only the keys that the agent gave it.
func TestAnAccountThatIsNoLongerListedLosesOurKeysOnly(t *testing.T) {
	m := withBob(t)
	users := []*agentv1.User{{Name: "bob", SshKeys: []string{"ssh-ed25519 OURS"}}, {Name: "ada", SshKeys: []string{"ssh-ed25519 OURS"}}}
	for i := range users {
		m.settle(m.resources(users...)[i])
	}
	left := m.resources()[0]
	if got := m.settle(left); got != "ssh keys of accounts that are not listed: ada, bob" {
		t.Errorf("diff %q", got)
	}
	if got := m.read(keys); got != theirs {
		t.Errorf("bob's keys %q", got)
	}
	if _, err := os.Stat(filepath.Join(m.host.Root, "home/ada/.ssh/authorized_keys")); !os.IsNotExist(err) {
		t.Errorf("ada's keys: %v", err)
	}
	// Listed again, ada is still an account of ours.
	m.write("home/ada/.ssh/authorized_keys", "ssh-ed25519 EVIL\n")
	m.settle(m.resources(&agentv1.User{Name: "ada"})[0])
}

// The agent of the release before wrote keys without noting them.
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
		s.Pool.Users[1].SshKeys = []string{"ssh-ed25519 THEIRS bob@home"} // the first time counts
	}
	if got := m.settle(m.resources()[0]); got != "ssh keys of accounts that are not listed: eve" {
		t.Errorf("diff %q", got)
	}
}
