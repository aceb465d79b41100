package session

import (
	"context"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
)

// ServiceSigner certifies the keys of users' services.
type ServiceSigner interface {
	// IssueService returns a certificate in PEM.
	IssueService(pki.Service) ([]byte, error)
}

// CertifyService issues a TLS certificate that the calling machine's spec lists. The names and the lifetime come from the cluster's
// state, not from the request.
func (h *Hub) CertifyService(ctx context.Context, req *agentv1.CertifyServiceRequest) (*agentv1.CertifyServiceResponse, error) {
	if h.cfg.ServiceSigner == nil {
		return nil, errs.New(errs.Unsupported, "this server certifies no services")
	}
	m, err := h.authenticate(ctx, "certify service")
	if err != nil {
		return nil, err
	}
	certificate, err := h.certifyService(m, req)
	if err != nil {
		h.logRefusal(ctx, "certify service", m.GetMetadata().GetName(), err)
		return nil, err
	}
	return &agentv1.CertifyServiceResponse{Certificate: certificate}, nil
}

func (h *Hub) certifyService(m *provisionrv1.Machine, req *agentv1.CertifyServiceRequest) ([]byte, error) {
	s, slot := h.cfg.State.Read(), m.GetSpec().GetSlot()
	pool := s.PoolOf(m)
	listed := desired.Certificates(pool.GetSpec())
	i := slices.IndexFunc(listed, func(c *agentv1.Certificate) bool { return c.GetPath() == req.GetPath() })
	if i < 0 {
		return nil, errs.New(errs.Denied, "the spec of machine %s has no certificate at this path", slot)
	}
	if !ownsSlot(s, m) {
		return nil, errs.New(errs.Conflict, "%s now belongs to another machine: its services are not certified", slot)
	}
	key, err := pki.ParseCSR(req.GetCsr())
	if err != nil {
		return nil, err
	}
	return h.cfg.ServiceSigner.IssueService(pki.Service{
		Slot: slot, Pool: m.GetSpec().GetPool(), Hosts: desired.ServiceNames(s, m, pool), Key: key, TTL: listed[i].GetLifetime().AsDuration(),
	})
}
