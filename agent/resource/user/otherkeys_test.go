package user_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/resource/user"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	otherKey   = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"
	secondFile = "home/ada/.ssh/authorized_keys2"
)

func TestSecondFileOfKeysIsRemoved(t *testing.T) {
	m := withAda(t)
	m.write(secondFile, otherKey)
	if diff := m.mustConverge(m.resources(&agentv1.User{Name: "ada", SshKeys: []string{"ssh-ed25519 OURS"}})[0]); !strings.Contains(diff, secondFile) {
		t.Errorf("diff = %q, want the second file", diff)
	}
}

// An account that the present agent has not yet changed keeps the file, so that an upgrade locks nobody out.
func TestAnUpgradeKeepsTheSecondFile(t *testing.T) {
	m := newMachine(t)
	m.write("home/bob/.ssh/authorized_keys2", otherKey)
	if change, err := m.resources(&agentv1.User{Name: "bob", ExclusiveKeys: new(true)})[0].Check(t.Context()); err != nil || !change.Empty() {
		t.Errorf("got %q, %v, want no difference", change.Diff, err)
	}
}

func TestProofOfExclusiveKeys(t *testing.T) {
	const block = "Match User %s\nAuthorizedKeysFile /etc/ssh/keys/%u\n"
	for name, c := range map[string]struct {
		file, config, effective string
		fails                   bool
	}{
		"the default second file": {secondFile, "", ".ssh/authorized_keys .ssh/authorized_keys2", true},
		"sshd does not read it":   {secondFile, "AuthorizedKeysFile .ssh/authorized_keys", ".ssh/authorized_keys", false},
		"its Match block":         {"etc/ssh/keys/ada", strings.Replace(block, "%s", "ada", 1), "/etc/ssh/keys/%u", true},
		"another's Match block":   {"etc/ssh/keys/ada", strings.Replace(block, "%s", "bob", 1), ".ssh/authorized_keys", false},
	} {
		w, s := provetest.New(t, user.Kind.Proofs...), provetest.State()
		s.Pool.Users = []*agentv1.User{{Name: "ada", ExclusiveKeys: new(true)}}
		w.Write(t, "etc/passwd", "ada:x:1000:1000::/home/ada:/bin/sh\n")
		w.Write(t, "etc/group", "")
		w.Write(t, "etc/ssh/sshd_config", c.config)
		w.Write(t, c.file, otherKey)
		w.Host.Commands.(*hosttest.Commands).Answer("sshd -T", "authorizedkeysfile "+c.effective)
		p := w.Own(t.Context(), s)[0]
		if (p.State != agentv1.ProofState_PROOF_STATE_PROVEN) != c.fails || strings.Contains(p.Found, c.file) != c.fails {
			t.Errorf("%s: got %v, want a failure: %t", name, p, c.fails)
		}
	}
}
