package server

import (
	"cmp"
	"net"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api"
	"github.com/provisionr/provisionr/server/machine/boot"
	"github.com/provisionr/provisionr/server/state"
)

// adoption returns the data that an existing machine needs to join a pool: the URL of its join script on this server, its tokens, and
// the pin of this server's key.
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
	// Recompute the seed, because the slot may have waited for months, and the agent binaries, CAs and servers in its launch request
	// may be gone.
	request := proto.CloneOf(m.GetStatus().GetLaunch())
	if request == nil {
		return api.Adoption{}, errs.New(errs.Unavailable, "machine %s is not ready for adoption yet", m.GetSpec().GetSlot())
	}
	if request.Seed, err = s.seed(snapshot, snapshot.Network(m.GetSpec().GetNetwork())); err != nil {
		return api.Adoption{}, err
	}
	host := cmp.Or(snapshot.Member(s.config.Name).GetNetworkHosts()[m.GetSpec().GetNetwork()], s.config.Advertise)
	url := "https://" + net.JoinHostPort(host, strconv.Itoa(int(s.config.Ports.API))) + boot.AdoptPath + id
	return api.Adoption{URL: url, Pin: pki.SPKIPin(certificate.Leaf), Token: token, Seed: boot.Seed(request, token, beacon)}, nil
}

// adoptScript renders the script that joins a static machine.
func (s *Server) adoptScript(m *provisionrv1.Machine) ([]byte, error) {
	p := s.store.Read().Provider(m.GetSpec().GetProvider())
	if spec.ProviderKind(p) != "static" {
		return nil, errs.New(errs.Unsupported, "machine %s cannot be adopted: its provider is not static", m.GetSpec().GetSlot())
	}
	adoption, err := s.adoption(s.store.Read(), m)
	if err != nil {
		return nil, err
	}
	adoption.Seed.Address = m.GetStatus().GetAddress()
	return cloudinit.Adopt(adoption.Seed)
}
