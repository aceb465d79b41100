package spec

import (
	"encoding/base64"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func checkNetworking(d *document, spec *provisionrv1.PoolSpec) {
	n := spec.GetNetworking()
	addresses := n.GetAddresses()
	d.checkUnique("spec.networking.addresses", len(addresses), func(i int) (string, string) {
		prefix, err := netip.ParsePrefix(addresses[i])
		if err != nil {
			return "", ""
		}
		return "", prefix.Addr().String()
	})
	for i, text := range addresses {
		prefix, err := netip.ParsePrefix(text)
		// protovalidate reports text that cannot be parsed, here and in the routes below.
		if err != nil {
			continue
		}
		a := prefix.Addr()
		if a.IsLoopback() || a.IsMulticast() || a.IsUnspecified() || a.Is4In6() {
			d.addProblem(indexPath("spec.networking.addresses", i), "", "%s cannot be assigned to a machine", wording.Show(text))
		}
	}
	seen := map[string]int{}
	for i, r := range n.GetRoutes() {
		p := indexPath("spec.networking.routes", i)
		to, errTo := netip.ParsePrefix(r.To)
		via, errVia := netip.ParseAddr(r.Via)
		if errTo != nil || errVia != nil {
			continue
		}
		switch first, twice := seen[r.To]; {
		case twice:
			d.addProblem(join(p, "to"), "", "%s is given twice, first in %s", wording.Show(r.To), indexPath("spec.networking.routes", first))
		case via.Zone() != "" || via.IsLoopback() || via.IsUnspecified() || via.IsMulticast() || via.Is4In6():
			d.addProblem(join(p, "via"), "", "%s is not the address of a router", wording.Show(r.Via))
		case to.Addr().Is4() != via.Is4():
			d.addProblem(join(p, "via"), "", "%s needs a next hop of the same address family, not %s", r.To, r.Via)
		case to.Bits() == 0:
			d.addProblem(join(p, "to"), "add routes for specific ranges instead", "the default route is managed by the provider")
		default:
			seen[r.To] = i
		}
	}
	if v := spec.GetVpn(); v.GetRelay() && v.GetBehindNat() {
		d.addProblem("spec.vpn.relay", "remove relay or behindNat", "a relay must accept inbound connections")
	}
}

func checkMirrorsAndProxy(d *document, n *provisionrv1.NetworkSpec) {
	for _, from := range slices.Sorted(maps.Keys(n.GetPackageMirrors())) {
		checkLine(d, keyPath("spec.packageMirrors", from), from)
		checkLine(d, keyPath("spec.packageMirrors", from), n.PackageMirrors[from])
	}
	if n.GetHttpProxy() == "" {
		if n.GetProxyEnvironment() {
			d.addProblem("spec.proxyEnvironment", "set httpProxy, or remove this field", "requires a proxy")
		}
		if len(n.GetNoProxy()) > 0 {
			d.addProblem("spec.noProxy", "set httpProxy, or remove this field", "requires a proxy")
		}
	}
	d.checkUnique("spec.noProxy", len(n.GetNoProxy()), func(i int) (string, string) { return "", n.NoProxy[i] })
}

func checkVpn(d *document, v *provisionrv1.VpnSpec) {
	prefix, err := netip.ParsePrefix(v.GetCidr())
	switch {
	case err != nil || prefix.Masked() != prefix:
		return // protovalidate reports this.
	case prefix.Addr().Is4In6():
		d.addProblem("spec.cidr", "write it as an IPv4 range", "%s is an IPv4-mapped IPv6 range", wording.Show(v.Cidr))
	case prefix.Addr().BitLen()-prefix.Bits() < 2:
		d.addProblem("spec.cidr", "for example 10.90.0.0/16", "%s has no room for machines", wording.Show(v.Cidr))
	case prefix.Addr().IsLoopback() || prefix.Addr().IsMulticast() || prefix.Bits() == 0:
		d.addProblem("spec.cidr", "for example 10.90.0.0/16", "%s is not a usable address range", wording.Show(v.Cidr))
	}
	checkRoutes(d, v.GetRoutes(), prefix, "the vpn's own range")
	switch networks := v.GetNetworks(); {
	case len(networks) == 1:
		d.addProblem("spec.networks", "list at least two, or remove the field", "joins %s with no other network", wording.Show(networks[0]))
	case len(networks) > 1 && prefix.Addr().Is6():
		d.addProblem("spec.networks", "give the vpn an IPv4 range", "only IPv4 networks can be joined")
	}
}

// checkRoutes rejects routes inside the VPN's own range, which would divert its addresses.
func checkRoutes(d *document, routes []string, vpnRange netip.Prefix, rangeName string) {
	for i, text := range routes {
		route, err := netip.ParsePrefix(text)
		switch {
		// protovalidate reports this.
		case err != nil:
		case route.Addr().Is4In6():
			d.addProblem(indexPath("spec.routes", i), "write it as an IPv4 range", "%s is an IPv4-mapped IPv6 range", wording.Show(text))
		case vpnRange.IsValid() && route.Overlaps(vpnRange) && route.Bits() >= vpnRange.Bits():
			d.addProblem(indexPath("spec.routes", i), "", "%s lies within %s %s", text, rangeName, vpnRange)
		}
	}
}

func checkVpnPeer(d *document, p *provisionrv1.VpnPeerSpec) {
	checkRoutes(d, p.GetRoutes(), netip.Prefix{}, "")
	if key, err := base64.StdEncoding.DecodeString(p.GetPublicKey()); err == nil && len(key) == 32 && strings.Trim(string(key), "\x00") == "" {
		d.addProblem("spec.publicKey", "44 characters, from `wg pubkey`", "is all zeros, which is not a valid key")
	}
}

// checkVpnConflicts rejects VPN ranges that overlap each other or a network, and peer keys that are used twice.
func (s *objectSet) checkVpnConflicts(docs []*document) {
	type owner struct {
		what   string
		prefix netip.Prefix
	}
	var owners []owner
	for _, d := range docs {
		if prefix, err := netip.ParsePrefix(d.object.GetNetwork().GetSpec().GetCidr()); err == nil {
			owners = append(owners, owner{"network " + Name(d.object), prefix})
		}
	}
	keys := map[string]string{}
	for _, d := range docs {
		if spec := d.object.GetVpn().GetSpec(); spec != nil {
			prefix, err := netip.ParsePrefix(spec.GetCidr())
			if err != nil {
				continue
			}
			for _, o := range owners {
				if o.prefix.Overlaps(prefix) {
					d.addProblem("spec.cidr", "choose an unused range", "%s overlaps with %s of %s", prefix, o.prefix, o.what)
					break
				}
			}
			owners = append(owners, owner{"vpn " + Name(d.object), prefix})
		}
		if spec := d.object.GetVpnPeer().GetSpec(); spec.GetPublicKey() != "" {
			if first, ok := keys[spec.PublicKey]; ok {
				d.addProblem("spec.publicKey", "each device needs its own key", "is already used by peer %s", first)
			}
			keys[spec.PublicKey] = Name(d.object)
			if vpn := s.objects["Vpn/"+spec.GetVpn()]; vpn != nil {
				if own, err := netip.ParsePrefix(vpn.object.GetVpn().GetSpec().GetCidr()); err == nil {
					checkRoutes(d, spec.GetRoutes(), own, "the range of vpn "+spec.GetVpn()+",")
				}
			}
		}
	}
}

const blockUnroutedHint = "delete the line: a host blocks all traffic between networks that are not routed to each other"

func checkNetwork(d *document, n *provisionrv1.NetworkSpec) {
	if n.GetBlockUnrouted() {
		d.addProblem("spec.blockUnrouted", blockUnroutedHint, "cannot be set")
	}
	switch {
	// The other cases are the settings with which cidr cannot be omitted.
	case n.GetCidr() != "":
	case n.GetManaged():
		d.addProblem("spec.cidr", "for example cidr: 10.88.0.0/24", "is missing: Provisionr assigns the addresses of a managed network")
	case n.GetProvider() == "":
		d.addProblem("spec.cidr", "for example cidr: 10.88.0.0/24, or set provider to look it up", "is missing")
	case n.GetGateway() != "":
		d.addProblem("spec.gateway", "remove it, or set cidr too", "requires cidr")
	}
	checkLine(d, "spec.id", n.GetId())
	d.checkUnique("spec.subnets", len(n.GetSubnets()), func(i int) (string, string) { return "", n.Subnets[i] })
	for i, subnet := range n.GetSubnets() {
		checkLine(d, indexPath("spec.subnets", i), subnet)
	}
	prefix, err := netip.ParsePrefix(n.GetCidr())
	if err == nil {
		checkRange(d, n, prefix)
		checkReverse(d, n, prefix)
	}
	for i, s := range n.GetNtpServers() {
		if !isHost(s) {
			d.addProblem(indexPath("spec.ntpServers", i), "", "%s is not a host name or address", wording.Show(s))
		}
	}
	for i, s := range n.GetDnsServers() {
		if _, err := netip.ParseAddr(s); err != nil {
			if _, err := netip.ParseAddrPort(s); err != nil {
				d.addProblem(indexPath("spec.dnsServers", i), `for example "10.88.0.1" or "10.88.0.1:53"`, "%s is not an address", wording.Show(s))
			}
		}
	}
	p := n.GetHttpProxy()
	wrongScheme := p != "" && !strings.HasPrefix(p, "http://") && !strings.HasPrefix(p, "https://")
	if wrongScheme || strings.ContainsAny(p, " \";") || hasControl(p) {
		d.addProblem("spec.httpProxy", "for example http://10.88.0.1:3142", "%s is not an http or https URL", wording.Show(p))
	}
}

func checkRange(d *document, n *provisionrv1.NetworkSpec, prefix netip.Prefix) {
	if masked := prefix.Masked(); masked != prefix {
		d.addProblem("spec.cidr", "for example "+masked.String(), "%s has host bits set", wording.Show(n.Cidr))
		return
	}
	if room := prefix.Addr().BitLen() - prefix.Bits(); room < 2 {
		d.addProblem("spec.cidr", "use /30 or shorter", "%s has no room for machines", wording.Show(n.Cidr))
		return
	}
	gateway := n.GetGateway()
	if gateway == "" {
		return
	}
	address, err := netip.ParseAddr(gateway)
	switch {
	case err != nil:
		d.addProblem("spec.gateway", "", "%s is not an address", wording.Show(gateway))
	case !prefix.Contains(address):
		d.addProblem("spec.gateway", "", "%s is not in %s", gateway, prefix)
	case address == prefix.Addr():
		d.addProblem("spec.gateway", "for example "+address.Next().String(), "%s is the address of the network itself", gateway)
	case address.Is4() && !prefix.Contains(address.Next()):
		d.addProblem("spec.gateway", "", "%s is the network's broadcast address", gateway)
	}
}

func checkReverse(d *document, n *provisionrv1.NetworkSpec, prefix netip.Prefix) {
	switch {
	// Only classless reverse zones restrict the range.
	case n.GetReverse() != "classless":
	case prefix.Addr().Is6():
		d.addProblem("spec.reverse", "remove it", "classless reverse zones require an IPv4 range")
	case prefix.Bits() <= 24:
		d.addProblem("spec.reverse", "remove it", "%s is too large: classless reverse zones require a prefix longer than /24 (RFC 2317)", prefix)
	}
}
