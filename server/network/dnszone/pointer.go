package dnszone

import (
	"cmp"
	"net/netip"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/server/state"
)

// ptrRecord returns the reverse DNS (PTR) record of addr, if it has one. name is the record's name under in-addr.arpa or ip6.arpa. The
// record points to the machine for which the address is reserved, or else to the first user-defined (static) record with that address.
func (v *view) ptrRecord(addr netip.Addr, name string) []zone.Record {
	target := cmp.Or(v.claimedBy(addr), v.layout.statics.target(addr))
	if target == "" {
		return nil
	}
	r, err := zone.Named(name, zone.TypePTR, target)
	if err != nil {
		return nil
	}
	return []zone.Record{r}
}

// claimedBy returns the FQDN of the machine that has a reservation (claim) for addr, or "". Only a slot's current machine qualifies,
// not its pending replacement. If machines in different networks have the address, the first slot by name wins.
//
// Claims are stored per network, or per provider for providers without networks. All of them are searched, because an address may lie
// outside its network's range.
func (v *view) claimedBy(addr netip.Addr) string {
	slot, fqdn := "", ""
	considerClaim := func(scope string) {
		m := v.s.Machine(v.s.Claim(scope, addr.String()).GetMachine())
		if len(Addresses(v.s, m)) == 0 {
			return
		}
		s := v.s.Slot(m.GetSpec().GetSlot())
		if s.GetHolder() != m.GetMetadata().GetName() || v.zoneOf(s) == nil {
			return
		}
		if name := s.GetMetadata().GetName(); slot == "" || name < slot {
			slot, fqdn = name, s.GetFqdn()
		}
	}
	for n := range v.s.Networks() {
		considerClaim(n.GetMetadata().GetName())
	}
	for p := range v.s.Providers() {
		considerClaim(state.ProviderDomain(p.GetMetadata().GetName()))
	}
	return fqdn
}
