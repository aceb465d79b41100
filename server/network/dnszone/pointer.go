package dnszone

import (
	"cmp"
	"net/netip"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/server/state"
)

// ptrRecord returns an address's PTR record, if it has one. The target is the machine that claimed the address (the first by name, if several
// did in different networks), or else the first static record with that address.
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

// claimedBy returns the FQDN of the machine that has an address, or "". It searches all networks and providers, because an address may be
// outside its network's range, and some providers have no networks.
func (v *view) claimedBy(addr netip.Addr) string {
	slot, fqdn := "", ""
	considerClaim := func(domain string) {
		m := v.s.Machine(v.s.Claim(domain, addr.String()).GetMachine())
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
