package pki

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// DirectGRPC is the ALPN name of an HTTP/2 connection to the API that carries only gRPC calls with a credential. Servers handle it
// faster than "h2", which a client also offers for servers of earlier releases.
const DirectGRPC = "provisionr-grpc"

// ServerConfig sets a listener's identity and the clients that it accepts.
type ServerConfig struct {
	// Certificate is called at each handshake. Required. Its chain should include the root, for clients that pin it.
	Certificate func() (*tls.Certificate, error)
	// Roots is called at each handshake. Required.
	Roots func() []*x509.Certificate
	// Cluster that clients must belong to. Required.
	Cluster string
	// Clients are the kinds of identities that may connect. Default: all.
	Clients []Kind
	// Optional admits connections without a client certificate. A certificate that is presented must still be valid.
	Optional bool
	// ExpiredGrace admits client certificates for this long after expiry. If set, all handlers except renewal must check [Expired].
	ExpiredGrace time.Duration
	// Late selects clients whose certificates are accepted outside their validity period: see [VerifyLate]. Default: none.
	Late func(ID, *x509.Certificate) bool
	// Protocols are offered by ALPN, in order of preference. Default: none.
	Protocols []string
	// Now is the clock. Default: time.Now.
	Now func() time.Time
}

// ServerTLS returns a configuration for a listener.
func ServerTLS(c ServerConfig) (*tls.Config, error) {
	if c.Certificate == nil || c.Roots == nil || c.Cluster == "" {
		return nil, errs.New(errs.Internal, "cannot make TLS configuration: certificate, roots and cluster are required")
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Clients = slices.Clone(c.Clients)
	base := &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: slices.Clone(c.Protocols),
		// The standard library's own verification would use roots fixed in the configuration and would not run for
		// resumed sessions; verifyClient does both.
		ClientAuth:       tls.RequireAnyClientCert,
		GetCertificate:   func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.Certificate() },
		VerifyConnection: c.verifyClient,
		Time:             c.Now,
	}
	if c.Optional {
		base.ClientAuth = tls.RequestClientCert
	}
	// Every connection retains its tls.Config. To save memory, connections with the same roots share one.
	type withRoots struct {
		roots  []*x509.Certificate
		config *tls.Config
	}
	var latest atomic.Pointer[withRoots]
	base.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		roots, cached := c.Roots(), latest.Load()
		if cached == nil || !slices.EqualFunc(cached.roots, roots, (*x509.Certificate).Equal) {
			cached = &withRoots{slices.Clone(roots), base.Clone()}
			cached.config.GetConfigForClient = nil
			// The roots' names are sent to the client, so that browsers do not offer unrelated certificates.
			cached.config.ClientCAs = certPool(roots)
			latest.Store(cached)
		}
		return cached.config, nil
	}
	return base, nil
}

func (c *ServerConfig) verifyClient(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 {
		if c.Optional {
			return nil
		}
		return errs.New(errs.Unauthenticated, "cannot accept connection: no client certificate")
	}
	now := c.Now()
	if end := cs.PeerCertificates[0].NotAfter; now.After(end) && now.Sub(end) < c.ExpiredGrace {
		now = end
	}
	id, err := VerifyLate(cs.PeerCertificates, c.Roots(), now, x509.ExtKeyUsageClientAuth, c.Late)
	if err != nil {
		return err
	}
	return checkIdentity(id, c.Cluster, c.Clients, "")
}

// Expired reports whether a certificate has expired.
func Expired(cert *x509.Certificate, now time.Time) bool { return now.After(cert.NotAfter) }

// ClientConfig sets a client's identity and the servers that it trusts.
type ClientConfig struct {
	// Certificate is called at each handshake. Default: none is presented.
	Certificate func() (*tls.Certificate, error)
	// Roots is called at each handshake. Required unless Pins are given.
	Roots func() []*x509.Certificate
	// Pins replace the roots and disable the check of validity periods: see [VerifyPinnedChain].
	Pins []string
	// Cluster of the server. Default: any.
	Cluster string
	// Name of the member that must answer. Default: any member.
	Name string
	// Late selects servers whose certificates are accepted outside their validity period: see [VerifyLate]. Default: none.
	Late func(ID, *x509.Certificate) bool
	// Protocols are offered by ALPN. Default: none.
	Protocols []string
	// Sessions holds tickets for resumption. Default: no resumption.
	Sessions tls.ClientSessionCache
	// Now is the clock. Default: time.Now.
	Now func() time.Time
}

// ClientTLS returns a configuration for dialling servers. It checks the server's identity, never its host name.
func ClientTLS(c ClientConfig) (*tls.Config, error) {
	if c.Roots == nil && len(c.Pins) == 0 {
		return nil, errs.New(errs.Internal, "cannot make TLS configuration: roots or pins are required")
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: slices.Clone(c.Protocols),
		// VerifyConnection checks the chain and the identity against the current roots, instead of the host name.
		InsecureSkipVerify: true,
		ClientSessionCache: c.Sessions,
		Time:               c.Now,
	}
	if c.Certificate != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.Certificate() }
	}
	if len(c.Pins) > 0 {
		config.VerifyConnection = VerifyPinnedChain(c.Pins, c.Cluster)
		return config, nil
	}
	config.VerifyConnection = func(cs tls.ConnectionState) error {
		id, err := VerifyLate(cs.PeerCertificates, c.Roots(), c.Now(), x509.ExtKeyUsageServerAuth, c.Late)
		if err != nil {
			return err
		}
		return checkIdentity(id, c.Cluster, []Kind{Server}, c.Name)
	}
	return config, nil
}

// TLSCertificate joins a chain in PEM, leaf first, with its key. A key that does not belong to the leaf is refused.
func TLSCertificate(chainPEM []byte, key *ecdsa.PrivateKey) (*tls.Certificate, error) {
	chain, err := ParseCerts(chainPEM)
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(chain[0].PublicKey) {
		return nil, errs.New(errs.Invalid, "cannot use certificate: it is for another key")
	}
	cert := &tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for _, c := range chain {
		cert.Certificate = append(cert.Certificate, c.Raw)
	}
	return cert, nil
}
