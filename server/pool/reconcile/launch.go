package reconcile

import (
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/machine/boot"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// Tokens derives a machine's secrets; every member derives the same.
type Tokens interface {
	MachineToken(machineID string, attempt uint32) (string, error)
	BeaconToken(machineID string, attempt uint32) (string, error)
}

// launchRequest builds the request for the machine's next attempt. It contains everything except secrets.
func launchRequest(s *state.Snapshot, m *provisionrv1.Machine, seed *provisionrv1.Seed, choice *provisionrv1.Choice) (*provisionrv1.LaunchRequest, error) {
	spec := m.GetSpec()
	request := &provisionrv1.LaunchRequest{
		MachineId: m.GetMetadata().GetName(), ClusterId: s.Cluster().GetId(), ClusterName: s.Cluster().GetName(),
		Attempt: m.GetStatus().GetAttempt() + 1, Pool: spec.GetPool(), Slot: spec.GetSlot(), Fqdn: spec.GetFqdn(),
		Os: proto.CloneOf(spec.GetOs()), Hardware: proto.CloneOf(spec.GetHardware()), Network: spec.GetNetwork(),
		Address: m.GetStatus().GetAddress(), Seed: proto.CloneOf(seed), Choice: proto.CloneOf(choice), Image: proto.CloneOf(spec.GetImage()),
		Placement: proto.CloneOf(spec.GetPlacement()), Spot: proto.CloneOf(spec.GetSpot()),
		KeptDisks: state.KeptDisks(spec.GetHardware()), PublicAddress: state.PublicAddress(spec.GetPlacement(), spec.GetIndex()),
	}
	request.DiskSet = replace.By(s, m).Set
	if request.Placement != nil {
		request.Placement.PublicAddresses = nil // The request needs only this machine's address.
	}
	request.Labels = planner.LabelsOf(s, spec.GetProvider(), m.GetMetadata())
	network := s.Network(spec.GetNetwork()).GetSpec()
	if network == nil {
		return request, nil
	}
	request.DnsServers = slices.Clone(network.GetDnsServers())
	request.HttpProxy = s.SettingsIn(s.PoolOf(m), s.Network(spec.GetNetwork())).GetHttpProxy()
	if network.GetCidr() == "" && !network.GetManaged() {
		return request, nil
	}
	cidr, err := netip.ParsePrefix(network.GetCidr())
	if err != nil {
		return nil, errs.New(errs.Invalid, "cannot launch in network %s: %w", spec.GetNetwork(), err)
	}
	request.PrefixLength = uint32(cidr.Bits())
	request.Gateway = network.GetGateway()
	if request.Gateway == "" {
		request.Gateway = cidr.Masked().Addr().Next().String()
	}
	return request, nil
}

// userData renders the user-data of a committed request. Every member renders the same bytes.
func userData(request *provisionrv1.LaunchRequest, tokens Tokens, limit int) ([]byte, error) {
	join, err := tokens.MachineToken(request.GetMachineId(), request.GetAttempt())
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot derive the join token of %s: %w", request.GetMachineId(), err)
	}
	beacon, err := tokens.BeaconToken(request.GetMachineId(), request.GetAttempt())
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot derive the beacon token of %s: %w", request.GetMachineId(), err)
	}
	data, err := cloudinit.Render(boot.Seed(request, join, beacon))
	if err != nil {
		return nil, provider.Errorf(provider.Invalid, "cannot launch %s: %w", request.GetMachineId(), err)
	}
	if limit > 0 && len(data) > limit {
		return nil, provider.Errorf(provider.Invalid, "cannot launch %s: its user-data has %d bytes, but the provider's limit is %d",
			request.GetMachineId(), len(data), limit)
	}
	return data, nil
}
