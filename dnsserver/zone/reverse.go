package zone

import (
	"net/netip"

	"github.com/miekg/dns"
)

// ReverseName returns the name of an address' PTR record, with final dot (RFC 1035 section 3.5, RFC 3596 section 2.5).
func ReverseName(addr netip.Addr) string {
	addr = addr.Unmap().WithZone("")
	return reverse(addr, addr.BitLen())
}

// reverse returns the reverse name of the first bits of an address; bits is a multiple of 8 for IPv4, of 4 for IPv6.
func reverse(addr netip.Addr, bits int) string {
	name, err := dns.ReverseAddr(addr.String())
	if err != nil {
		return "ip6.arpa." // The zero address has no bits.
	}
	labels := bits / 4
	if addr.Is4() {
		labels = bits / 8
	}
	start, _ := dns.PrevLabel(name, labels+2)
	return name[start:]
}

// ReverseZones returns the origins, with a trailing dot, of the reverse zones that cover a prefix. Zones end on octet boundaries for
// IPv4 and on nibble boundaries for IPv6.
//
// A prefix between two boundaries needs several zones: 10.0.0.0/23 gives 0.0.10.in-addr.arpa. and 1.0.10.in-addr.arpa. A prefix longer
// than /24 (/124 for IPv6) gets the enclosing zone of that length, which it shares with its neighbours.
func ReverseZones(prefix netip.Prefix) []string {
	prefix = prefix.Masked()
	step, longest := 8, 24
	if prefix.Addr().Is6() {
		step, longest = 4, 124
	}
	bits := min((prefix.Bits()+step-1)/step*step, longest)
	if bits == 0 {
		bits = step
	}
	var zones []string
	for addr := prefix.Addr(); ; {
		zones = append(zones, reverse(addr, bits))
		next, ok := nextPrefix(addr, bits)
		if !ok || !prefix.Contains(next) {
			return zones
		}
		addr = next
	}
}

// nextPrefix returns the corresponding address in the next prefix of length bits: 10.0.0.0 and 24 give 10.0.1.0. ok is false on overflow.
func nextPrefix(addr netip.Addr, bits int) (next netip.Addr, ok bool) {
	octets := addr.AsSlice()
	carry := 1 << ((8 - bits%8) % 8)
	for i := (bits - 1) / 8; i >= 0 && carry != 0; i-- {
		sum := int(octets[i]) + carry
		octets[i], carry = byte(sum), sum>>8
	}
	next, _ = netip.AddrFromSlice(octets)
	return next, carry == 0
}
