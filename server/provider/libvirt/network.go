package main

import (
	"cmp"
	"context"
	"net/netip"
	"strings"

	"github.com/digitalocean/go-libvirt"
	"google.golang.org/protobuf/proto"
	"libvirt.org/go/libvirtxml"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// bridgePrefix begins the ID of a Network that is a bridge of the host, and not a network of libvirt.
const bridgePrefix = "bridge:"

// network is a Network object combined with the host's configuration of that network.
type network struct {
	id string
	// spec has the gateway and DNS server filled in.
	spec *provisionrv1.NetworkSpec
	// isolated is set if libvirt forwards nothing.
	isolated bool
}

// EnsureNetwork validates the Network against the host's configuration and fills in its defaults. It changes nothing on the host.
func (p *hypervisor) EnsureNetwork(ctx context.Context, object *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	var n network
	err := p.withSession(ctx, func(s *session) (err error) {
		n, err = s.findNetwork(object.GetSpec())
		return err
	})
	return n.spec, err
}

func (s *session) findNetwork(spec *provisionrv1.NetworkSpec) (network, error) {
	cidr, err := netip.ParsePrefix(spec.GetCidr())
	if err != nil || !cidr.Addr().Is4() || !spec.GetManaged() || len(spec.GetSubnets()) > 0 {
		return network{}, invalid("Provisionr assigns the addresses: give the Network an IPv4 cidr, managed: true and no subnets")
	}
	n := network{id: cmp.Or(spec.GetId(), "default"), spec: proto.CloneOf(spec)}
	if !strings.HasPrefix(n.id, bridgePrefix) {
		described, err := s.readNetwork(n.id)
		if err == nil {
			err = n.fillFromHost(described, cidr)
		}
		if err != nil {
			return network{}, err
		}
	}
	n.spec.Gateway = cmp.Or(n.spec.GetGateway(), cidr.Masked().Addr().Next().String())
	return n, nil
}

func (s *session) readNetwork(name string) (described libvirtxml.Network, err error) {
	all, _, err := s.api.ConnectListAllNetworks(1, libvirt.ConnectListNetworksActive)
	if err != nil {
		return described, err
	}
	handle, err := provider.Find("active network", name, all, func(n libvirt.Network) []string { return []string{n.Name} })
	if err != nil {
		return described, invalid("%w; start it with `virsh net-start`, or set the Network's id to another or to bridge:NAME", err)
	}
	text, err := s.api.NetworkGetXMLDesc(handle, 0)
	if err == nil {
		err = described.Unmarshal(text)
	}
	return described, err
}

// fillFromHost makes the host's address in the libvirt network the default gateway and DNS server. It returns Invalid if cidr lacks
// that address or overlaps the DHCP addresses. A libvirt network that only names a bridge has no addresses, and leaves n unchanged.
func (n *network) fillFromHost(described libvirtxml.Network, cidr netip.Prefix) error {
	var addresses []string
	for _, ip := range described.IPs {
		host, err := netip.ParseAddr(ip.Address)
		if err != nil || !host.Is4() {
			continue
		}
		if addresses = append(addresses, ip.Address); !cidr.Contains(host) {
			continue
		}
		if taken := servedByDHCP(ip.DHCP, cidr); taken != "" {
			return invalid("the DHCP server of network %s gives %s to other guests: keep it and the Network's cidr apart, with `virsh net-edit`",
				n.id, taken)
		}
		n.isolated = described.Forward == nil
		n.spec.Gateway = cmp.Or(n.spec.GetGateway(), ip.Address)
		if resolves := described.DNS == nil || described.DNS.Enable != "no"; resolves && len(n.spec.GetDnsServers()) == 0 {
			n.spec.DnsServers = []string{ip.Address}
		}
		return nil
	}
	if len(addresses) > 0 {
		return invalid("the Network's cidr must contain the host's address in network %s: %s", n.id, strings.Join(addresses, " or "))
	}
	return nil
}

// servedByDHCP returns a range or address that overlaps cidr, or "".
func servedByDHCP(dhcp *libvirtxml.NetworkDHCP, cidr netip.Prefix) string {
	if dhcp == nil {
		return ""
	}
	overlaps := func(first, last string) bool {
		from, _ := netip.ParseAddr(first) // libvirt has checked them.
		to, _ := netip.ParseAddr(last)
		enclosesCIDR := from.Less(cidr.Addr()) && cidr.Addr().Less(to)
		return cidr.Contains(from) || cidr.Contains(to) || enclosesCIDR
	}
	for _, r := range dhcp.Ranges {
		if overlaps(r.Start, r.End) {
			return r.Start + " to " + r.End
		}
	}
	for _, h := range dhcp.Hosts {
		if overlaps(h.IP, h.IP) {
			return h.IP
		}
	}
	return ""
}

// whyNoPackages says why machines cannot install packages, or returns "".
func (n network) whyNoPackages() string {
	switch {
	case n.spec.GetHttpProxy() != "" || len(n.spec.GetPackageMirrors()) > 0:
		return ""
	case n.isolated:
		return "network " + n.id + " is isolated, so machines reach no packages: give it a <forward> element, or set the Network's httpProxy"
	case len(n.spec.GetDnsServers()) == 0:
		return "machines in " + n.id + " cannot look up package mirrors: set the Network's dnsServers or httpProxy"
	}
	return ""
}
