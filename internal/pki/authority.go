package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// Lifetimes of certificates. Every one is back-dated by [Backdate].
const (
	AgentTTL     = 24 * time.Hour
	ServerTTL    = 30 * 24 * time.Hour
	UserTTL      = 90 * 24 * time.Hour
	MaxUserTTL   = 365 * 24 * time.Hour
	AuthorityTTL = 10 * 365 * 24 * time.Hour
	Backdate     = time.Hour
)

// Authority signs certificates.
type Authority struct {
	Cert *x509.Certificate
	Key  *ecdsa.PrivateKey
}

// Leaf describes a certificate to issue.
type Leaf struct {
	ID ID
	// Holder distinguishes successive owners of the same name, and can be read back with [Holder]. It may be empty if the name is
	// sufficient.
	Holder string
	// Takeover is the ID of the issuing cluster's latest takeover, or 0. It tells the certificate from those of the servers that were
	// taken over, which sign with the same key, and can be read back with [Takeover].
	Takeover int64
	// Key is the subject's public key, P-256.
	Key crypto.PublicKey
	// TTL counts from now and must be positive. It is capped at the authority's expiry.
	TTL time.Duration
	// Hosts are DNS names or addresses for clients that check host names. Only servers may have them.
	Hosts []string
}

// NewAuthority makes a key and a self-signed certificate for it that may sign leaves of the cluster only.
func NewAuthority(cluster string, now time.Time) (*Authority, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial,
		// The date helps people to distinguish authorities; programs use the key.
		Subject:               pkix.Name{CommonName: "Provisionr " + cluster + " " + now.UTC().Format("2006-01-02")},
		NotBefore:             now.Add(-Backdate),
		NotAfter:              now.Add(AuthorityTTL),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	cert, err := sign(template, template, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	return &Authority{Cert: cert, Key: key}, nil
}

// Issue signs a certificate that is valid from [Backdate] before now.
func (a *Authority) Issue(l Leaf, now time.Time) (*x509.Certificate, error) {
	if !l.ID.Valid() {
		return nil, errs.New(errs.Invalid, "cannot issue certificate: %q is not an identity", l.ID)
	}
	if l.TTL <= 0 {
		return nil, errs.New(errs.Invalid, "cannot issue certificate for %s: no lifetime", l.ID)
	}
	if len(l.Hosts) > 0 && l.ID.Kind != Server {
		return nil, errs.New(errs.Invalid, "cannot issue certificate for %s: only servers have host names", l.ID)
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: l.ID.Name, OrganizationalUnit: []string{string(l.ID.Kind)}, SerialNumber: l.Holder},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		URIs:        []*url.URL{l.ID.URI()},
	}
	if l.Takeover != 0 {
		template.Subject.Locality = []string{strconv.FormatInt(l.Takeover, 10)}
	}
	if l.ID.Kind == Server {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	return a.signLeaf(template, l.Hosts, l.Key, l.TTL, now)
}

// signLeaf fills in the template's fields that are common to all leaf certificates, and signs it.
func (a *Authority) signLeaf(
	t *x509.Certificate, hosts []string, key crypto.PublicKey, ttl time.Duration, now time.Time,
) (*x509.Certificate, error) {
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	t.SerialNumber = serial
	t.BasicConstraintsValid = true
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.NotBefore, t.NotAfter = now.Add(-Backdate), now.Add(ttl)
	if t.NotAfter.After(a.Cert.NotAfter) {
		t.NotAfter = a.Cert.NotAfter
	}
	for _, h := range hosts {
		if addr, err := netip.ParseAddr(h); err == nil {
			t.IPAddresses = append(t.IPAddresses, net.IP(addr.AsSlice()))
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	return sign(t, a.Cert, key, a.Key)
}

// RenewAt returns the midpoint of a certificate's lifetime.
func RenewAt(cert *x509.Certificate) time.Time {
	return cert.NotBefore.Add(cert.NotAfter.Sub(cert.NotBefore) / 2)
}

// Holder returns the Leaf.Holder that a certificate was issued with, or "".
func Holder(cert *x509.Certificate) string { return cert.Subject.SerialNumber }

// Takeover returns the Leaf.Takeover that a certificate was issued with, or 0.
func Takeover(cert *x509.Certificate) int64 {
	id, _ := strconv.ParseInt(strings.Join(cert.Subject.Locality, ""), 10, 64)
	return id
}

// Issued returns when a certificate was signed, by the issuer's clock.
func Issued(cert *x509.Certificate) time.Time { return cert.NotBefore.Add(Backdate) }

// Serial returns a certificate's serial number in lower case hexadecimal.
func Serial(cert *x509.Certificate) string { return cert.SerialNumber.Text(16) }

func sign(template, parent *x509.Certificate, pub crypto.PublicKey, key crypto.Signer) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, pub, key)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot sign certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot parse own certificate: %w", err)
	}
	return cert, nil
}

// newSerial returns 127 random bits: positive, and at most 20 octets (RFC 5280, section 4.1.2.2).
func newSerial() (*big.Int, error) {
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot make serial number: %w", err)
	}
	return n.Add(n, big.NewInt(1)), nil
}
