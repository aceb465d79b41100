package auth

import (
	"crypto/x509"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// CheckLink validates the code of a one-time sign-in link, with which `provisionr open` signs a browser in to the web console. The code
// is stored as a token, and CheckLink returns that token if both the link and the credential that created it are still valid. It does
// not consume the link; package signin does. remote is the client's address, for rate limiting.
func (d *Door) CheckLink(code, remote string) (*provisionrv1.Token, error) {
	name, sum, _ := parseToken(code)
	s, err := d.authenticate(remote, func() (*Session, error) {
		if s, err := d.tokenSession(name, sum, true); err == nil {
			return s, nil
		}
		return nil, errs.New(errs.Unauthenticated, "cannot sign in: the link has been used, has expired or is incomplete").
			WithHint("run `provisionr open` for a new one")
	})
	if err != nil {
		return nil, err
	}
	return s.Token, nil
}

// CertificateOf returns the serial number, key fingerprint and CA of the client certificate that a caller presented. They are stored
// with each browser session that the caller opens, so that originEnded can reject the session once the certificate is revoked or its CA
// is retired.
func (d *Door) CertificateOf(s *Session) (*provisionrv1.CertificateOrigin, error) {
	for _, root := range d.config.Roots() {
		if s.certificate != nil && s.certificate.CheckSignatureFrom(root) == nil {
			return &provisionrv1.CertificateOrigin{
				Serial: pki.Serial(s.certificate), Fingerprint: pki.CertFingerprint(s.certificate), Authority: pki.SPKIPin(root),
			}, nil
		}
	}
	return nil, errs.New(errs.Unauthenticated, "cannot accept %s: its authority is retired", s.Credential)
}

// originEnded returns why the certificate or parent session from which a session was created is no longer valid, or "". Deleted tokens
// need no check here, because the state machine deletes their sessions.
func (d *Door) originEnded(records Records, token *provisionrv1.Token) string {
	cert := token.GetSession().GetCertificate()
	issuer := func(root *x509.Certificate) bool { return pki.SPKIPin(root) == cert.GetAuthority() }
	switch {
	case token.GetParent() != "" && records.Token(token.GetParent()) == nil:
		return "the session that opened it has ended"
	case cert != nil && records.Revoked(cert.GetSerial(), cert.GetFingerprint()):
		return "certificate " + cert.GetSerial() + " was revoked"
	case cert != nil && !slices.ContainsFunc(d.config.Roots(), issuer):
		return "the authority of certificate " + cert.GetSerial() + " is retired"
	}
	return ""
}
