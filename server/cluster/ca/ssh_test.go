package ca

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"math/big"
	"slices"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/provisionr/provisionr/internal/errs"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// sshCluster returns a cluster with an SSH certificate authority, and checks that creating it does not affect the TLS authorities.
func sshCluster(t *testing.T) *cluster {
	t.Helper()
	c, _ := newCluster(t)
	if _, err := c.cas["a"].SignUser(userKey(t), "alice", []string{"alice"}, time.Hour); !errs.Is(err, errs.Unavailable) {
		t.Fatalf("signed without an authority: %v, want Unavailable", err)
	}
	roots := len(c.cas["a"].Roots())
	c.apply(t, must[*raftlogv1.Command](t)(c.cas["a"].EnsureSSHAuthority()))
	if cmd := must[*raftlogv1.Command](t)(c.cas["a"].EnsureSSHAuthority()); cmd != nil {
		t.Fatalf("a second authority: %v", cmd)
	}
	if got := len(c.cas["a"].Roots()); got != roots {
		t.Fatalf("%d roots with the authority for ssh, %d without", got, roots)
	}
	c.certificate(t, "a") // Issuing a TLS certificate must still work.
	return c
}

func userKey(t *testing.T) string {
	t.Helper()
	public, _, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return lineOf(t, public)
}

func lineOf(t *testing.T, key any) string {
	t.Helper()
	public, err := ssh.NewPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return keyLine(public) + " somebody@somewhere"
}

func parseCert(t *testing.T, line string) *ssh.Certificate {
	t.Helper()
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
	if err != nil {
		t.Fatal(err)
	}
	cert, ok := key.(*ssh.Certificate)
	if !ok {
		t.Fatalf("%s is no certificate", key.Type())
	}
	return cert
}

func (c *cluster) checker(t *testing.T, at time.Time) *ssh.CertChecker {
	t.Helper()
	known := func(key ssh.PublicKey) bool {
		return slices.Contains(c.cas["a"].SSHAuthorities(), keyLine(key))
	}
	return &ssh.CertChecker{
		Clock: func() time.Time { return at }, IsUserAuthority: known,
		IsHostAuthority: func(key ssh.PublicKey, _ string) bool { return known(key) },
	}
}

func TestSignUser(t *testing.T) {
	c := sshCluster(t)
	c.join(t, "b")
	signed := must[*SSHCertificate](t)(c.cas["b"].SignUser(userKey(t), "alice", []string{"alice", "role:operator"}, time.Hour))
	cert := parseCert(t, signed.Line)
	if cert.CertType != ssh.UserCert || cert.KeyId != "alice" || cert.Serial == 0 || cert.Serial != signed.Serial {
		t.Errorf("type %d, id %s, serial %d", cert.CertType, cert.KeyId, cert.Serial)
	}
	for _, e := range []string{"permit-pty", "permit-agent-forwarding", "permit-port-forwarding", "permit-user-rc"} {
		if _, ok := cert.Extensions[e]; !ok {
			t.Errorf("%s is missing", e)
		}
	}
	if _, ok := cert.Extensions["permit-X11-forwarding"]; ok || len(cert.CriticalOptions) > 0 {
		t.Errorf("extensions %v, options %v", cert.Extensions, cert.CriticalOptions)
	}
	for _, tt := range []struct {
		principal string
		at        time.Time
		good      bool
	}{
		{principal: "alice", at: now, good: true},
		{principal: "role:operator", at: now.Add(59 * time.Minute), good: true},
		// Certificates are backdated by five minutes to allow for clock skew.
		{principal: "alice", at: now.Add(-4 * time.Minute), good: true},
		{principal: "alice", at: now.Add(-6 * time.Minute)},
		// The certificate has expired.
		{principal: "alice", at: now.Add(time.Hour)},
		// These principals are not in the certificate.
		{principal: "root", at: now},
		{principal: "role:admin", at: now},
	} {
		err := c.checker(t, tt.at).CheckCert(tt.principal, cert)
		if (err == nil) != tt.good {
			t.Errorf("as %s at %s: %v, want valid = %t", tt.principal, tt.at.Sub(now), err, tt.good)
		}
	}
	if _, err := c.cas["a"].SignUser(userKey(t), "nobody", nil, time.Hour); err == nil {
		t.Error("signed a certificate without principals, which is valid for every account")
	}
	again := must[*SSHCertificate](t)(c.cas["a"].SignUser(userKey(t), "alice", []string{"alice"}, time.Hour))
	if again.Serial == signed.Serial {
		t.Error("a serial was used twice")
	}
}

// The SSH authority still works after the data key is replaced.
func TestEvictKeepsTheSSHAuthority(t *testing.T) {
	c := sshCluster(t)
	c.join(t, "b")
	before := c.cas["a"].SSHAuthorities()
	c.apply(t, must[[]*raftlogv1.Command](t)(c.cas["a"].Evict("b"))...)
	signed := must[*SSHCertificate](t)(c.cas["a"].SignUser(userKey(t), "alice", []string{"alice"}, time.Hour))
	if err := c.checker(t, now).CheckCert("alice", parseCert(t, signed.Line)); err != nil || !slices.Equal(before, c.cas["a"].SSHAuthorities()) {
		t.Errorf("after the rotation: %v", err)
	}
	if _, err := c.cas["b"].SignUser(userKey(t), "alice", []string{"alice"}, time.Hour); err == nil {
		t.Error("the evicted member still signs")
	}
}

func TestSignHost(t *testing.T) {
	c := sshCluster(t)
	ttl := 30 * 24 * time.Hour
	signed := must[[]byte](t)(c.cas["a"].SignHost([]byte(userKey(t)), []string{"web-1", "web-1.provisionr.internal", "10.88.0.2"}, ttl))
	cert := parseCert(t, string(signed))
	if cert.CertType != ssh.HostCert || len(cert.Extensions) > 0 || cert.ValidBefore != uint64(now.Add(ttl).Unix()) {
		t.Errorf("type %d, extensions %v, until %d", cert.CertType, cert.Extensions, cert.ValidBefore)
	}
	if _, err := c.cas["a"].SignHost([]byte(userKey(t)), nil, ttl); err == nil {
		t.Error("signed a certificate without principals, which is valid for every host")
	}
	if !c.checker(t, now).IsHostAuthority(cert.SignatureKey, "web-1:22") {
		t.Error("the signer is none of the authorities")
	}
	for principal, good := range map[string]bool{"web-1": true, "10.88.0.2": true, "web-2": false} {
		if err := c.checker(t, now).CheckCert(principal, cert); (err == nil) != good {
			t.Errorf("%s: %v, want valid = %t", principal, err, good)
		}
	}
}

// keyFromWireFields builds an authorized_keys line from the fields of a key's wire format, for key types that have no public
// constructor.
func keyFromWireFields(t *testing.T, kind string, fields ...[]byte) string {
	t.Helper()
	var wire []byte
	for _, f := range append([][]byte{[]byte(kind)}, fields...) {
		wire = append(append(wire, byte(len(f)>>24), byte(len(f)>>16), byte(len(f)>>8), byte(len(f))), f...)
	}
	key, err := ssh.ParsePublicKey(wire)
	if err != nil {
		t.Fatal(err)
	}
	return keyLine(key)
}

func TestKeysThatAreCertified(t *testing.T) {
	c := sshCluster(t)
	ec := func(curve elliptic.Curve) string {
		key := must[*ecdsa.PrivateKey](t)(ecdsa.GenerateKey(curve, rand.Reader))
		return lineOf(t, &key.PublicKey)
	}
	point := func() []byte {
		key := must[*ecdsa.PrivateKey](t)(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		return must[[]byte](t)(key.PublicKey.Bytes())
	}()
	large := must[*rsa.PrivateKey](t)(rsa.GenerateKey(rand.Reader, 2048))
	cert := must[*SSHCertificate](t)(c.cas["a"].SignUser(userKey(t), "x", []string{"x"}, time.Hour))
	for name, tt := range map[string]struct {
		line string
		good bool
	}{
		"ed25519":     {userKey(t), true},
		"p256":        {ec(elliptic.P256()), true},
		"p384":        {ec(elliptic.P384()), true},
		"p521":        {ec(elliptic.P521()), true},
		"rsa 2048":    {lineOf(t, &large.PublicKey), true},
		"sk ed25519":  {keyFromWireFields(t, ssh.KeyAlgoSKED25519, bytes.Repeat([]byte{7}, 32), []byte("ssh:")), true},
		"sk ecdsa":    {keyFromWireFields(t, ssh.KeyAlgoSKECDSA256, []byte("nistp256"), point, []byte("ssh:")), true},
		"rsa 1024":    {lineOf(t, &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(3), 1022), E: 65537}), false},
		"dss":         {"ssh-dss AAAAB3NzaC1kc3MAAAABFwAAAAELAAAAAQQAAAABEg==", false},
		"certificate": {cert.Line, false},
		"noise":       {"hello", false},
		"two keys":    {userKey(t) + "\n" + userKey(t), false},
		"nothing":     {"", false},
		"options":     {`command="/bin/false" ` + userKey(t), false},
	} {
		got, err := c.cas["a"].SignUser(tt.line, "x", []string{"x"}, time.Hour)
		switch {
		case tt.good && err != nil:
			t.Errorf("%s: %v", name, err)
		case !tt.good && !errs.Is(err, errs.Invalid):
			t.Errorf("%s: %v, %v, want Invalid", name, got, err)
		case tt.good && c.checker(t, now).CheckCert("x", parseCert(t, got.Line)) != nil:
			t.Errorf("%s: the certificate is not valid", name)
		}
	}
}

// TestRotateSSH: machines trust the next authority long before it signs, and there is always one that does.
func TestRotateSSH(t *testing.T) {
	c := sshCluster(t)
	a := c.cas["a"]
	first := a.SSHAuthorities()[0]
	until := c.now.Add(30 * 24 * time.Hour)
	c.apply(t, must[[]*raftlogv1.Command](t)(a.RotateSSH(until))...)
	if _, err := a.RotateSSH(until); !errs.Is(err, errs.Conflict) {
		t.Errorf("a third authority: %v, want Conflict", err)
	}
	lines := a.SSHAuthorities()
	if cmd := must[*raftlogv1.Command](t)(a.EnsureSSHAuthority()); cmd != nil || len(lines) != 2 || lines[0] != first {
		t.Fatalf("before its time: %v, %q", cmd, lines)
	}
	c.now = until
	due, _, _, err := a.Due()
	if err != nil {
		t.Fatal(err)
	}
	c.apply(t, due...)
	c.apply(t, must[*raftlogv1.Command](t)(a.EnsureSSHAuthority()))
	if now := a.SSHAuthorities(); len(now) != 1 || now[0] != lines[1] {
		t.Errorf("%q follow %q, want only the second", now, lines)
	}
	if _, err := a.SignUser(userKey(t), "alice", []string{"alice"}, time.Hour); err != nil {
		t.Error(err)
	}
}
