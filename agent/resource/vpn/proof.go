package vpn

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_VPN, Covers: []string{"vpn"}, Observe: observe,
	Wanted: func(s *desired.State) bool { return s.Machine.GetVpn() != nil },
}}

// observe checks that the VPN's interface is up, and has the assigned address and the expected MTU.
func observe(p *prove.Round) prove.Verdict {
	want := p.State.Machine.GetVpn()
	address, err := netip.ParseAddr(want.GetAddress())
	if err != nil {
		return prove.Unprovable("an address in VPN "+want.GetName(), "none is known yet", "wait until the servers have the machine's public key")
	}
	expected := fmt.Sprintf("%s has %s", Link, address)
	all, err := p.Links()
	at := slices.IndexFunc(all, func(l prove.Link) bool { return l.Name == Link })
	mtu := int(want.GetMtu())
	if outer, ok := p.PrimaryLink(p.State); ok {
		mtu = underlayOf(p.State).fit(mtu, outer.MTU)
	}
	switch {
	case err != nil || at < 0:
		return prove.Failed(expected, "no interface "+Link, prove.Repairs)
	case !all[at].Up:
		return prove.Failed(expected, Link+" is down", prove.Repairs)
	case !all[at].Has(address):
		return prove.Failed(expected, Link+" has another address", prove.Repairs)
	case mtu > 0 && all[at].MTU != mtu:
		return prove.Failed(fmt.Sprintf("MTU %d", mtu), fmt.Sprintf("MTU %d", all[at].MTU), prove.Repairs)
	}
	return prove.Proven(expected, expected)
}
