package sshd

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/converge"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const opsPrincipals = principalsDir + "/ops"

// revokedMachine returns a machine on which ann's certificates are revoked for the given time, and its certificates resource.
func revokedMachine(t *testing.T, lasts time.Duration) (*machine, converge.Resource) {
	m := newMachine(t)
	r := newCertificates(m.state(&agentv1.Ssh{Certificates: true}, nil, &agentv1.User{Name: "ops", Admin: true}), &m.host)
	m.mustConverge(r)
	m.setAccess(&agentv1.SshAccess{Owners: "owner:web", Revoked: []*agentv1.SshRevocation{
		{Principal: "ssh/user/ann/u/1", User: "ann", Until: timestamppb.New(time.Now().Add(lasts))},
	}})
	return m, r
}

func (m *machine) setAccess(message *agentv1.SshAccess) {
	m.Helper()
	if err := SetAccess(&m.host, message); err != nil {
		m.Fatal(err)
	}
}

// A revocation is stored twice: in the account's principals file, where from="!*" makes sshd reject a principal, and in the agent's
// state file. Damage to either file must not lift it.
func TestRevocationSurvivesTheDamageOfEitherFile(t *testing.T) {
	const want = `from="!*" ssh/user/ann/u/1
owner:web
revocable:ops
revocable:role:admin
from="!*" ann
` + endOfHead + "ops\nrole:admin\n"
	m, r := revokedMachine(t, time.Hour)
	if drift := m.check(r); drift != "" {
		t.Errorf("a revocation counts as drift: %s", drift)
	}
	m.write(opsPrincipals, "damaged")
	m.mustConverge(r)
	m.write(accessPath, "damaged")
	if got, drift := m.read(opsPrincipals), m.check(r); got != want || drift != "" {
		t.Errorf("got\n%swith the drift %q, want\n%s", got, drift, want)
	}
}

func TestRevocationThatServersForgetStaysUntilItExpires(t *testing.T) {
	for lasts, want := range map[time.Duration]bool{time.Hour: true, -time.Hour: false} {
		m, _ := revokedMachine(t, lasts)
		m.setAccess(&agentv1.SshAccess{})
		if got := m.read(opsPrincipals); strings.Contains(got, "ann") != want || strings.Contains(got, "owner:web") {
			t.Errorf("with %s left, want no owners, and ann revoked: %t; got\n%s", lasts, want, got)
		}
	}
}

func TestInvalidPrincipalIsNotWritten(t *testing.T) {
	m, _ := revokedMachine(t, time.Hour)
	err := SetAccess(&m.host, &agentv1.SshAccess{Owners: "a\nrole:operator"})
	if got := m.read(opsPrincipals); err == nil || strings.Contains(got, "role:operator") {
		t.Errorf("want an error and no injected principal, got %v and\n%s", err, got)
	}
}

// Process 11 logged in with ann's certificate, and the journal has nothing about 13, so both are reported. Process 12 used a plain key,
// and 14 is not the process that authenticates a connection.
func TestOpenLoginsAreThoseOfCertificatesAndUnknownOnes(t *testing.T) {
	m := newMachine(t)
	const accepted = "Accepted publickey for ops from 192.0.2.7 port 4000 ssh2: "
	for pid, log := range map[string]string{
		"11": accepted + "ED25519-CERT SHA256:a ID user ann (serial 7) CA ED25519 SHA256:b\n", "12": accepted + "ED25519 SHA256:a\n", "13": "",
	} {
		m.write("proc/"+pid+"/cmdline", "sshd-session: ops [priv]\x00\x00")
		m.commands.Answer("journalctl --boot --quiet --output=cat _UID=0 _PID="+pid, log)
	}
	m.write("proc/14/cmdline", "sshd: ops@pts/0")
	got, err := openLogins(t.Context(), &m.host)
	want := []*agentv1.SshLogin{{User: "ann", Account: "ops", From: "192.0.2.7", Pid: 11}, {Account: "ops", Pid: 13}}
	if diff := cmp.Diff(want, got, protocmp.Transform()); err != nil || diff != "" {
		t.Error(err, diff)
	}
}
