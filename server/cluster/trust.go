package cluster

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/server/ca"
	"github.com/provisionr/provisionr/server/member"
)

// trust decides which authorities this member trusts, and secures its connections with the other members.
type trust struct {
	id    *identity
	ca    *ca.CA
	known *roster
}

// roots returns the trusted authorities: those in the state or, until that is current enough, those saved with the identity.
func (t *trust) roots() []*x509.Certificate {
	if roots := t.ca.Roots(); len(roots) > 0 && !t.outdated() {
		return roots
	}
	return t.id.store.Roots()
}

// outdated reports whether this member knew a newer authority before it started than its state does so far. That state
// comes from a snapshot, and trusting its authorities would keep out the servers that have the rest.
func (t *trust) outdated() bool {
	newest := func(roots []*x509.Certificate) (begins int64) {
		for _, root := range roots {
			begins = max(begins, root.NotBefore.Unix())
		}
		return begins
	}
	return !t.known.current.Load() && newest(t.ca.Roots()) < newest(t.id.store.Roots())
}

func (t *trust) accepting() (*tls.Config, error) {
	return pki.ServerTLS(pki.ServerConfig{
		Certificate: t.id.store.Certificate, Roots: t.roots, Cluster: t.id.cluster, Clients: []pki.Kind{pki.Server}, Late: t.known.acceptsExpired,
		Protocols: []string{member.ProtocolRaft, member.ProtocolGRPC},
	})
}

func (t *trust) dialling(name, protocol string) (*tls.Config, error) {
	return pki.ClientTLS(pki.ClientConfig{
		Certificate: t.id.store.Certificate, Roots: t.roots, Cluster: t.id.cluster, Name: name, Late: t.known.acceptsExpired,
		Protocols: []string{protocol},
	})
}
