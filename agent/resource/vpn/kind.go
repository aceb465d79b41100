package vpn

import (
	"encoding/base64"
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource"
)

// Kind registers the package with the agent.
var Kind = resource.Kind{Name: "vpn", BeforeServices: true, New: New, Leave: resource.Unlist(New), Validate: validate, Proofs: proofs}

func validate(s *desired.State, v *desired.Validator) {
	if own := s.Machine.Vpn; own != nil {
		cidr, err := netip.ParsePrefix(own.Cidr)
		v.Require(desired.Name("-")(own.Name) && err == nil, "vpn %q of %q", own.Name, own.Cidr)
		validPort := own.Port >= 1 && own.Port <= 65535
		validMTU := own.Mtu >= 1280 && own.Mtu <= 9000
		v.Require(validPort && validMTU, "port %d or mtu %d of vpn %s", own.Port, own.Mtu, own.Name)
		address, _ := netip.ParseAddr(own.Address)
		v.Require(own.Address == "" || cidr.Contains(address), "address %q in vpn %s", own.Address, own.Name)
		v.Each("route of the vpn", desired.IsRange, own.Routes...)
		v.Each("network that the vpn joins", desired.IsRange, slices.Concat(own.Joined, own.Relayed)...)
	}
	for _, n := range s.VPN {
		v.Each("vpn node", desired.Name("-"), n.Name)
		key, err := base64.StdEncoding.DecodeString(n.PublicKey)
		v.Require(err == nil && len(key) == 32, "public key of vpn node %s", n.Name)
		v.Optional("endpoint of a vpn node", desired.IsHostPort, n.Endpoint)
		v.Each("address of a vpn node", desired.IsAddress, n.Address)
		v.Each("route of a vpn node", desired.IsRange, slices.Concat(n.Routes, n.Joined)...)
	}
}
