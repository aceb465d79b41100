package sshd

import (
	"context"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A refusal fails the proof, unless a client at another address might be let in.
func TestRefusedLogin(t *testing.T) {
	const (
		unlisted = "User ada from 10.0.0.1 not allowed because not listed in AllowUsers"
		byPAM    = "Access denied for user ada by PAM account configuration"
	)
	for name, c := range map[string]struct {
		settings, config, access, refusal string
		fails                             bool
	}{
		"not listed":               {settings: "allowusers bob@192.0.2.*", refusal: unlisted, fails: true},
		"listed for some clients":  {settings: "allowusers ada@192.0.2.*", refusal: unlisted},
		"a block for some clients": {config: "Match Address 192.0.2.0/24\nAllowUsers ada", refusal: unlisted},
		"a block about forwarding": {config: "Match Address 192.0.2.0/24\nX11Forwarding no\nMatch all\nAllowUsers bob", refusal: unlisted, fails: true},
		"pam_access":               {access: "#+:ada:192.0.2.0/24\n+:bob:192.0.2.0/24\n-:ALL:ALL EXCEPT LOCAL", refusal: byPAM, fails: true},
		"pam_access with networks": {access: "+:(staff):192.0.2.0/24\n-:ALL:ALL", refusal: byPAM},
	} {
		m := newMachine(t)
		m.write("etc/security/access.conf", c.access)
		m.commands.On("sshd -T", answerSettings(c.settings))
		trial := m.loginTrial(c.refusal)
		trial.config = c.config
		if r := trial.run(t.Context()); strings.HasSuffix(r.Problem, c.refusal) != c.fails || (r.Untested == "") != c.fails {
			t.Errorf("%s: %+v, want a problem: %t", name, r, c.fails)
		}
	}
}

func TestAnotherAuthorityLocksCertificatesOut(t *testing.T) {
	m := newMachine(t)
	m.commands.On("sshd -T", answerSettings("trustedusercakeys /etc/ssh/own.pub"))
	trial := m.loginTrial("")
	trial.state.Pool.Ssh.Certificates = true
	if r := trial.run(t.Context()); !strings.Contains(r.Problem, "TrustedUserCAKeys to /etc/ssh/own.pub") {
		t.Errorf("got %+v, want a problem with the other authority", r)
	}
}

func TestAnAuditDoesNotLogIn(t *testing.T) {
	m := newMachine(t)
	m.commands.On("sshd -T", answerSettings(""))
	trial := m.loginTrial("")
	trial.state.OwnAudit = true
	trial.pay = func(v visit, _ context.Context, _ *host.Host, _ string) (reception, error) {
		if v.signer != nil {
			t.Error("the visit has a private key")
		}
		return reception{}, nil
	}
	trial.run(t.Context())
}

func TestWhoIsMeantToLogIn(t *testing.T) {
	s := newMachine(t).state(&agentv1.Ssh{Certificates: true}, nil)
	for _, c := range []struct {
		want    *agentv1.User
		account accounts.User
		meant   bool
	}{
		{&agentv1.User{}, accounts.User{UID: 1000, Shell: "/bin/bash"}, true},
		{&agentv1.User{System: true}, accounts.User{UID: 1000, Shell: "/bin/bash"}, false},
		{&agentv1.User{}, accounts.User{UID: 104, Shell: "/bin/bash"}, false},
		{&agentv1.User{SshKeys: []string{"key"}}, accounts.User{Shell: "/bin/bash"}, true},
		{&agentv1.User{SshKeys: []string{"key"}}, accounts.User{UID: 1000, Shell: "/usr/sbin/nologin"}, false},
	} {
		if got := isMeantToLogIn(s, c.want, c.account); got != c.meant {
			t.Errorf("%v as %v: got %t", c.want, c.account, got)
		}
	}
}

// loginTrial returns a trial of the account ada, in which each visit ends with the refusal.
func (m *machine) loginTrial(refusal string) *loginTrial {
	return &loginTrial{
		host: &m.host, state: m.state(&agentv1.Ssh{}, nil), want: &agentv1.User{}, account: accounts.User{Name: "ada", UID: 1000}, groups: []string{"staff"},
		pay: func(visit, context.Context, *host.Host, string) (reception, error) {
			return reception{refusal: refusal}, nil
		},
	}
}

// answerSettings fakes sshd -T, which also prints the options that it was given.
func answerSettings(settings string) func(hosttest.Call) (host.Result, error) {
	return func(call hosttest.Call) (host.Result, error) {
		options := strings.Split(call.Line, " -o ")[1:]
		return host.Result{Stdout: []byte(strings.Join(append(options, "pubkeyacceptedalgorithms ssh-ed25519", settings), "\n"))}, nil
	}
}
