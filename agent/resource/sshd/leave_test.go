package sshd

import (
	"testing"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// When the machine leaves its cluster, its original host certificate is restored, and a certificate that the agent added is removed.
func TestLeaveRestoresOwnCertificate(t *testing.T) {
	const own, added = "etc/ssh/ssh_host_rsa_key-cert.pub", "etc/ssh/ssh_host_ed25519_key-cert.pub"
	m := newMachine(t)
	m.write(own, "of another authority\n")
	m.mustConverge(New(m.state(&agentv1.Ssh{Certificates: true}, &certifier{renewAt: time.Now().Add(time.Hour)}), &m.host)[0])
	for range 2 {
		if _, err := leave(t.Context(), nil, &m.host); err != nil || m.read(own) != "of another authority\n" || m.read(added) != "none" {
			t.Errorf("%v: certificates = %q and %q, want the original and none", err, m.read(own), m.read(added))
		}
	}
}
