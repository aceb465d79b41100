package sshd

import (
	"cmp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Safeguard: Ending audit mode names the logins that will be lost.
func TestLostLogins(t *testing.T) {
	const (
		base       = "pubkeyauthentication yes\nusepam yes\nauthorizedkeysfile %h/keys\npermitrootlogin without-password\n"
		keys       = base + "authenticationmethods any\n"
		passwords  = keys + "passwordauthentication yes\n"
		twoFactors = base + "authenticationmethods publickey,keyboard-interactive\n"
		pam        = "kbdinteractiveauthentication yes\n"
	)
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/etc/passwd", "root:x:0:0::/root:/bin/sh\nann:x:1:1::/ann:/bin/sh\nbob:x:2:2::/bob:/bin/sh\n")
	hosttest.Write(t, h, "/etc/shadow", "root:$y$a:1\nann:$y$a:1\nbob:!:1\n")
	hosttest.Write(t, h, "/etc/group", "staff:x:50:ann\n")
	hosttest.Write(t, h, "/bob/keys", "ssh-ed25519 A\n")
	logins, err := readLogins(&h)
	if err != nil {
		t.Fatal(err)
	}
	const (
		annLosesPassword = "account ann can no longer log in with its password"
		bobLoses         = "account bob can no longer log in with "
		andLockedOut     = ", and is locked out"
	)
	for name, c := range map[string]struct {
		before, after string
		listed        *agentv1.User
		want          string
	}{
		// before and after are sshd's settings, and listed is an account in the manifest. ann has only a password and is in the group
		// staff, bob has only a key, and root may not use its password.
		"passwords stay":     {keys + pam, passwords, nil, ""},
		"passwords end":      {passwords, keys, nil, annLosesPassword + andLockedOut},
		"the pool has a key": {passwords, keys, &agentv1.User{Name: "ann", SshKeys: []string{"k"}}, annLosesPassword},
		"denied before":      {passwords + "denyusers a*\n", keys, nil, ""},
		"second factor":      {twoFactors + pam, twoFactors, nil, bobLoses + "its keys" + andLockedOut},
		"other group":        {passwords, passwords + "allowgroups staff\n", nil, bobLoses + "its keys" + andLockedOut},
		"removed":            {keys, keys, &agentv1.User{Name: "bob", Absent: true}, bobLoses + "its keys" + andLockedOut},
		"exclusive keys": {keys, keys, &agentv1.User{Name: "bob", SshKeys: []string{"k"}, ExclusiveKeys: new(true)},
			bobLoses + "keys that the pool does not list"},
	} {
		var got string
		for _, l := range logins {
			loss, lockedOut := l.loss(&h, parseEffective(c.before), parseEffective(c.after), []*agentv1.User{cmp.Or(c.listed, &agentv1.User{})})
			if got += loss; lockedOut != strings.HasSuffix(loss, "locked out") {
				t.Errorf("%s: locked out is %v for %q", name, lockedOut, loss)
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
