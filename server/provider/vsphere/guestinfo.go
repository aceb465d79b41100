package vsphere

import (
	"encoding/base64"
	"fmt"
	"net"
	"net/netip"

	"github.com/provisionr/provisionr/cloudinit"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// dhcpConfig is a network configuration that identifies the DHCP client by its MAC address. By default systemd-networkd derives the
// identifier from the machine-id, which all clones share if their template was ever booted.
const dhcpConfig = `version: 2
ethernets:
  eth0:
    match: {macaddress: '%s'}
    set-name: eth0
    dhcp4: true
    dhcp-identifier: mac
`

// guestInfo returns the entries of extraConfig that cloud-init's VMware data source reads (its reference, "VMware", "GuestInfo keys").
func guestInfo(r *provisionrv1.LaunchRequest, userData []byte, macAddress string) (map[string]string, error) {
	meta, err := cloudinit.MetaData(r.GetMachineId(), r.GetFqdn())
	if err != nil {
		return nil, err
	}
	network, err := networkConfig(r, macAddress)
	if err != nil {
		return nil, err
	}
	encode := base64.StdEncoding.EncodeToString
	meta = fmt.Appendf(meta, "network: '%s'\nnetwork.encoding: base64\n", encode(network))
	return map[string]string{
		"guestinfo.metadata": encode(meta), "guestinfo.metadata.encoding": "base64",
		"guestinfo.userdata": encode(userData), "guestinfo.userdata.encoding": "base64",
	}, nil
}

func networkConfig(r *provisionrv1.LaunchRequest, macAddress string) ([]byte, error) {
	mac, err := net.ParseMAC(macAddress)
	if err != nil {
		return nil, err
	}
	if r.GetAddress() == "" {
		return fmt.Appendf(nil, dhcpConfig, mac), nil
	}
	n := cloudinit.Network{HardwareAddress: mac}
	if n.Address, err = netip.ParsePrefix(fmt.Sprintf("%s/%d", r.GetAddress(), r.GetPrefixLength())); err != nil {
		return nil, err
	}
	if err := n.Gateway.UnmarshalText([]byte(r.GetGateway())); err != nil {
		return nil, err
	}
	for _, server := range r.GetDnsServers() {
		a, err := netip.ParseAddr(server)
		if err != nil {
			return nil, err
		}
		n.Nameservers = append(n.Nameservers, a)
	}
	return cloudinit.NetworkConfig(n)
}
