//go:build machine

package harness

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	"github.com/provisionr/provisionr/internal/api/contexts"
	"github.com/provisionr/provisionr/internal/pki"
)

// CallTimeout is the timeout of one API call. It is longer than any change of leader takes.
const CallTimeout = 20 * time.Second

// APIAddress returns the address of the nth server's API. Servers are numbered from 1.
func (c *Cluster) APIAddress(n int) string { return "127.0.0.1:" + strconv.Itoa(c.Port+10*(n-1)) }

// AgentAddress returns the address at which the nth server listens for agents.
func (c *Cluster) AgentAddress(n int) string { return "127.0.0.1:" + strconv.Itoa(c.Port+10*(n-1)+1) }

// MemberAddress returns the address at which the nth server listens for the other servers.
func (c *Cluster) MemberAddress(n int) string { return "127.0.0.1:" + strconv.Itoa(c.Port+10*(n-1)+2) }

// DNSAddress returns the loopback address of the nth server's DNS service.
func (c *Cluster) DNSAddress(n int) string { return "127.0.0.1:" + strconv.Itoa(c.DNSPort(n)) }

// DNSPort returns the port of DNSAddress.
func (c *Cluster) DNSPort(n int) int { return c.Port + 50 + 1000*(n-1) }

// ClusterID returns the cluster's ID.
func (c *Cluster) ClusterID() string {
	c.T.Helper()
	id, err := pki.FromCert(c.AdminCertificate().Leaf)
	if err != nil {
		c.T.Fatal(err)
	}
	return id.Cluster
}

// AdminContext returns the CLI context that the server wrote for the first administrator.
func (c *Cluster) AdminContext() *contexts.Context {
	c.T.Helper()
	file, err := contexts.Load(filepath.Join(c.Dir, "config.yaml"))
	if err != nil {
		c.T.Fatal(err)
	}
	selected, err := file.Select("")
	if err != nil {
		c.T.Fatal(err)
	}
	return selected
}

// rootCertificates returns the certificates of the cluster's certificate authorities.
func (c *Cluster) rootCertificates() []*x509.Certificate {
	c.T.Helper()
	roots, err := pki.ParseCerts(ReadFile(c.T, c.AdminContext().CAFile))
	if err != nil {
		c.T.Fatal(err)
	}
	return roots
}

// CABundle returns the cluster's CA certificates as PEM, obtained like the ca.pem of docs/how-to/tools/api.md.
func (c *Cluster) CABundle() string {
	return RunOnHost(c.T, "jq", "-r", ".authorities[].certificate // empty", c.WriteFile("cluster.json", c.CLI("cluster", "info", "-o", "json"))) + "\n"
}

// AdminCertificate returns the client certificate of the first administrator.
func (c *Cluster) AdminCertificate() *tls.Certificate {
	c.T.Helper()
	selected := c.AdminContext()
	key, err := pki.ParseKey(ReadFile(c.T, selected.Key))
	if err != nil {
		c.T.Fatal(err)
	}
	certificate, err := pki.TLSCertificate(ReadFile(c.T, selected.Certificate), key)
	if err != nil {
		c.T.Fatal(err)
	}
	return certificate
}

// TLSConfig returns the configuration of a client that trusts the cluster and presents certificate, which may be nil.
func (c *Cluster) TLSConfig(certificate *tls.Certificate, protocols ...string) *tls.Config {
	c.T.Helper()
	roots := c.rootCertificates()
	config := pki.ClientConfig{Roots: func() []*x509.Certificate { return roots }, Protocols: protocols}
	if certificate != nil {
		config.Certificate = func() (*tls.Certificate, error) { return certificate, nil }
	}
	tlsConfig, err := pki.ClientTLS(config)
	if err != nil {
		c.T.Fatal(err)
	}
	return tlsConfig
}

// Dial returns a gRPC connection to one server. Its backoff is short, so that it reconnects soon after the server restarts.
func (c *Cluster) Dial(address string, certificate *tls.Certificate, options ...grpc.DialOption) *grpc.ClientConn {
	c.T.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, append([]grpc.DialOption{
		grpc.WithTransportCredentials(credentials.NewTLS(c.TLSConfig(certificate))),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, MaxDelay: 300 * time.Millisecond},
			MinConnectTimeout: 2 * time.Second,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64 << 20)),
	}, options...)...)
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { _ = conn.Close() })
	return conn
}
