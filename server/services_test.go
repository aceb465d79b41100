package server

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/server/cluster/transport"
	"github.com/provisionr/provisionr/server/state"
)

// TestServiceCertificatesGiveNoAccess: every port rejects the certificate of a user's service, and the services' CA verifies no server.
// Safeguard: A service's certificate gives no access to the cluster.
func TestServiceCertificatesGiveNoAccess(t *testing.T) {
	a := newTestCluster(t).join("a")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// Issue a certificate from the separate CA for the services that run on machines. Its names imitate those of server a.
	command, err := a.ca.NewServices()
	must(err)
	must(a.member.Commit(t.Context(), command))
	key, err := pki.NewKey()
	must(err)
	chain, err := a.ca.IssueService(pki.Service{Slot: "a", Pool: "server", Hosts: []string{"127.0.0.1"}, Key: &key.PublicKey, TTL: time.Hour})
	must(err)
	cert, err := pki.TLSCertificate(chain, key)
	must(err)
	clusterRoots, serviceRoots := x509.NewCertPool(), x509.NewCertPool()
	clusterRoots.AppendCertsFromPEM(a.ca.RootsPEM())
	serviceRoots.AddCert(state.ServiceAuthorities(a.store.Read().Authorities())[0].Root)
	for name, port := range map[string]uint16{"API": a.config.Ports.API, "agent": a.config.Ports.Agent, "member": a.config.Ports.Member} {
		handshake := func(roots *x509.CertPool) error {
			conn, err := tls.Dial("tcp", a.config.hostPort(port), &tls.Config{
				RootCAs: roots, NextProtos: []string{"h2", transport.ProtocolGRPC},
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil },
			})
			if err != nil {
				return err
			}
			defer conn.Close()
			must(conn.SetDeadline(time.Now().Add(time.Minute)))
			_, err = conn.Read(make([]byte, 1)) // In TLS 1.3 the server's refusal follows the client's handshake.
			return err
		}
		if err := handshake(clusterRoots); err == nil || !strings.Contains(err.Error(), "bad certificate") {
			t.Errorf("%s port: got %v, want the certificate refused", name, err)
		}
		if _, unknown := errors.AsType[x509.UnknownAuthorityError](handshake(serviceRoots)); !unknown {
			t.Errorf("%s port: the bundle of services verifies the server", name)
		}
	}
}
