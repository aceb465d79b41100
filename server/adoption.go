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

// adoption returns the data that an operator needs to adopt a host, that is, to put a host that already exists into a pool. m is the
// machine record that waits for the host.
//
// The result has the URL of the join script on this server, the hash (pin) of this server's public key with which the download is
// verified, the host's join token, and the seed: the server addresses, CA pins, agent checksums and tokens from which the script is
// rendered.
func (s *Server) adoption(snapshot *state.Snapshot, m *provisionrv1.Machine) (api.Adoption, error) {
	id := m.GetMetadata().GetName()
	token, err := s.ca.MachineToken(id, m.GetStatus().GetAttempt())
	if err != nil {
		return api.Adoption{}, err
	}
	// The beacon token authenticates the host's reports of its boot progress.
	beaconToken, err := s.ca.BeaconToken(id, m.GetStatus().GetAttempt())
	if err != nil {
		return api.Adoption{}, err
	}
	certificate, err := s.member.Certificate()
	if err != nil {
		return api.Adoption{}, err
	}
	// Recompute the seed that is stored in the launch request. The record may have waited months for a host, so the agent binaries, CAs
	// and servers that the stored seed names may be gone.
	request := proto.CloneOf(m.GetStatus().GetLaunch())
	if request == nil {
		return api.Adoption{}, errs.New(errs.Unavailable, "machine %s is not ready for adoption yet", m.GetSpec().GetSlot())
	}
	if request.Seed, err = s.seed(snapshot, snapshot.Network(m.GetSpec().GetNetwork())); err != nil {
		return api.Adoption{}, err
	}
	host := cmp.Or(snapshot.Member(s.config.Name).GetNetworkHosts()[m.GetSpec().GetNetwork()], s.config.Advertise)
	url := "https://" + net.JoinHostPort(host, strconv.Itoa(int(s.config.Ports.API))) + boot.AdoptPath + id
	return api.Adoption{URL: url, Pin: pki.SPKIPin(certificate.Leaf), Token: token, Seed: boot.Seed(request, token, beaconToken)}, nil
}

// adoptScript renders the shell script that installs the agent on an existing host and joins it as machine m. Only the "static"
// provider, whose hosts are supplied by the operator, supports this.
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
