package session

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// serviceSigner is a fake that returns the names and lifetime instead of a certificate.
type serviceSigner struct{}

func (serviceSigner) IssueService(s pki.Service) ([]byte, error) {
	return fmt.Append(nil, s.Hosts, s.TTL), nil
}

// A machine gets a certificate with its own names, but only for a path in its spec and only while it belongs to its slot.
func TestCertifyService(t *testing.T) {
	m := startServer(t, func(c *Config) { c.ServiceSigner = serviceSigner{} })
	pool := proto.CloneOf(m.log.store.Read().Pool("zk"))
	pool.Spec.Aliases, pool.Spec.Roles, pool.Spec.Certificates = []string{"q"}, []string{"db"}, []*provisionrv1.ServiceCertificate{{Path: "/tls"}}
	m.log.put(t, pool)
	a := m.join(t, m.log.launch(t, "zk", 1))
	client := m.dial(t, a.cert, "127.0.0.1")
	key, _ := pki.NewKey()
	request, _ := pki.NewCSR(key)
	certify := func(path string, request []byte) (string, error) {
		resp, err := client.CertifyService(t.Context(), &agentv1.CertifyServiceRequest{Path: path, Csr: request})
		return string(resp.GetCertificate()), errs.FromRPC(err)
	}
	address := m.log.store.Read().Machine(a.id).GetStatus().GetAddress()
	// Expect the machine's address, loopback, and its role, alias, pool and slot with and without the domain, for the default 30 days.
	want := "[" + address + " 127.0.0.1 ::1 db.role db.role.p.internal localhost q q.p.internal zk zk-1 zk-1.p.internal zk.p.internal] 720h0m0s"
	if got, err := certify("/tls", request); got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if _, err := certify("/other", request); !errs.Is(err, errs.Denied) {
		t.Errorf("a path that is not in the spec: %v, want Denied", err)
	}
	if _, err := certify("/tls", []byte("text")); !errs.Is(err, errs.Invalid) {
		t.Errorf("a malformed request: %v, want Invalid", err)
	}
	slot := proto.CloneOf(m.log.store.Read().Slot("zk-1"))
	slot.Holder = "m-other"
	m.log.put(t, slot)
	if _, err := certify("/tls", request); !errs.Is(err, errs.Conflict) {
		t.Errorf("after the slot's handover: %v, want Conflict", err)
	}
}
