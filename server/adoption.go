package server

import (
	"cmp"
	"net"
	"strconv"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api"
	"github.com/provisionr/provisionr/server/boot"
	"github.com/provisionr/provisionr/server/state"
)

// adoption returns this member's URL for a machine's join script, with the tokens and the key pin that the download needs.
func (s *Server) adoption(snapshot *state.Snapshot, m *provisionrv1.Machine) (api.Adoption, error) {
	id := m.GetMetadata().GetName()
	token, err := s.ca.MachineToken(id, m.GetStatus().GetAttempt())
	if err != nil {
		return api.Adoption{}, err
	}
	beacon, err := s.ca.BeaconToken(id, m.GetStatus().GetAttempt())
	if err != nil {
		return api.Adoption{}, err
	}
	certificate, err := s.member.Certificate()
	if err != nil {
		return api.Adoption{}, err
	}
	host := cmp.Or(snapshot.Member(s.config.Name).GetNetworkHosts()[m.GetSpec().GetNetwork()], s.config.Advertise)
	url := "https://" + net.JoinHostPort(host, strconv.Itoa(int(s.config.Ports.API))) + boot.AdoptPath + id
	return api.Adoption{URL: url, Pin: pki.SPKIPin(certificate.Leaf), Token: token, BeaconToken: beacon}, nil
}

// adoptScript renders the script from the committed launch request.
func (s *Server) adoptScript(m *provisionrv1.Machine) ([]byte, error) {
	p := s.store.Read().Provider(m.GetSpec().GetProvider())
	if spec.ProviderKind(p) != "static" {
		return nil, errs.New(errs.Unsupported, "machine %s cannot be adopted: its provider is not static", m.GetSpec().GetSlot())
	}
	request := m.GetStatus().GetLaunch()
	if request == nil {
		return nil, errs.New(errs.Unavailable, "machine %s is not ready for adoption yet", m.GetSpec().GetSlot())
	}
	join, err := s.ca.MachineToken(request.GetMachineId(), request.GetAttempt())
	if err != nil {
		return nil, err
	}
	beacon, err := s.ca.BeaconToken(request.GetMachineId(), request.GetAttempt())
	if err != nil {
		return nil, err
	}
	return cloudinit.Adopt(boot.Seed(request, join, beacon))
}
