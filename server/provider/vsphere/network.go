package vsphere

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/vmware/govmomi/vim25/types"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// EnsureNetwork implements provider.Provider. It creates nothing: it validates the Network against an existing port group. If the
// Network has no id, there must be exactly one port group, whose name is filled in.
func (p *Provider) EnsureNetwork(ctx context.Context, network *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	s, err := p.freshInventory(ctx)
	if err != nil {
		return nil, err
	}
	spec := proto.CloneOf(network.GetSpec())
	name := network.GetMetadata().GetName()
	group, err := s.portGroup(spec.GetId())
	if err != nil {
		return nil, err
	}
	switch cidr, err := netip.ParsePrefix(spec.GetCidr()); {
	case err != nil:
		return nil, invalid("port group %s does not know its addresses: set cidr in Network %s", group.name(), name)
	case !cidr.Addr().Is4() && !spec.GetManaged():
		return nil, invalid("only IPv4 addresses can come from DHCP: set managed in Network %s", name)
	case len(spec.GetSubnets()) > 0:
		return nil, invalid("a port group has no subnets: remove them from Network %s", name)
	}
	spec.Id = cmp.Or(spec.GetId(), group.name())
	return spec, nil
}

// portGroup returns a standard or distributed port group, or a segment of NSX, by its name or ID.
func (s *datacenterView) portGroup(wanted string) (object, error) {
	all := s.all("Network", "DistributedVirtualPortgroup", "OpaqueNetwork")
	all = slices.DeleteFunc(all, func(o object) bool { return get[bool](o, "config.uplink") })
	return choose("port group", "the Network's id", wanted, all, nameAndID)
}

// newNetworkCard returns a new network card in a port group.
func (s *datacenterView) newNetworkCard(group object) (types.BaseVirtualDevice, error) {
	card := &types.VirtualVmxnet3{}
	card.Key = -1
	card.Connectable = &types.VirtualDeviceConnectInfo{StartConnected: true}
	switch group.ref.Type {
	case "DistributedVirtualPortgroup":
		uuid := s.inventory[get[ref](group, "config.distributedVirtualSwitch")].text("uuid")
		if uuid == "" {
			return nil, invalid("the account does not see the switch of port group %s: give it the role Read-only there", group.name())
		}
		card.Backing = &types.VirtualEthernetCardDistributedVirtualPortBackingInfo{
			Port: types.DistributedVirtualSwitchPortConnection{SwitchUuid: uuid, PortgroupKey: group.text("key")},
		}
	case "OpaqueNetwork":
		summary := get[types.OpaqueNetworkSummary](group, "summary")
		card.Backing = &types.VirtualEthernetCardOpaqueNetworkBackingInfo{
			OpaqueNetworkId: summary.OpaqueNetworkId, OpaqueNetworkType: summary.OpaqueNetworkType,
		}
	default:
		card.Backing = &types.VirtualEthernetCardNetworkBackingInfo{
			VirtualDeviceDeviceBackingInfo: types.VirtualDeviceDeviceBackingInfo{DeviceName: group.text("name")}, Network: &group.ref,
		}
	}
	return card, nil
}
