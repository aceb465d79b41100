package host

import (
	"net"
	"net/netip"

	"github.com/provisionr/provisionr/cloudinit"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Seed returns the files of a machine's cloud-init NoCloud data source, keyed by file name. The network configuration is for eth0. If
// mac is set, the interface with that hardware address is renamed to eth0.
func Seed(
	r *provisionrv1.LaunchRequest, userData []byte, address netip.Prefix, gateway netip.Addr, mac net.HardwareAddr,
) (map[string][]byte, error) {
	var servers []netip.Addr
	for _, s := range r.GetDnsServers() {
		a, err := netip.ParseAddr(s)
		if err != nil {
			return nil, err
		}
		servers = append(servers, a)
	}
	meta, err := cloudinit.MetaData(r.GetMachineId(), r.GetFqdn())
	if err != nil {
		return nil, err
	}
	config, err := cloudinit.NetworkConfig(cloudinit.Network{HardwareAddress: mac, Address: address, Gateway: gateway, Nameservers: servers})
	if err != nil {
		return nil, err
	}
	return map[string][]byte{"user-data": userData, "meta-data": meta, "network-config": config}, nil
}
