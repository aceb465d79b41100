package network

import (
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource"
)

// Kind registers the package with the agent.
var Kind = resource.Kind{
	Name: "network", Field: "networking", BeforeServices: true,
	New: New, Losses: losses, Validate: validate, Proofs: proofs,
}

func validate(s *desired.State, v *desired.Validator) {
	n := s.Pool.Networking
	mtu := n.GetMtu()
	mtuInRange := mtu >= 1280 && mtu <= 9216
	v.Require(mtu == 0 || mtuInRange, "mtu %d", mtu)
	v.Each("further address", desired.IsRange, n.GetAddresses()...)
	for _, r := range n.GetRoutes() {
		v.Require(desired.IsRange(r.To) && desired.IsAddress(r.Via), "route to %q through %q", r.To, r.Via)
	}
}
