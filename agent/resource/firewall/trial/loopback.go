package trial

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
	"github.com/provisionr/provisionr/internal/text"
)

var localhost = []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}

// failIfLocal fails a verdict if a rule opens a single TCP port whose service listens only on localhost, where no client can reach it.
// A range of ports says nothing about the services in it.
func failIfLocal(s *desired.State, h *host.Host, v prove.Verdict) prove.Verdict {
	all, _ := sockets.Listening(h)
	var local []string
	for _, rule := range s.Pool.GetFirewall().GetRules() {
		for _, r := range rule.Ports {
			bound := slices.DeleteFunc(slices.Clone(all), func(s sockets.Socket) bool { return s.Protocol != "tcp" || uint32(s.Port()) != r.First })
			elsewhere := func(s sockets.Socket) bool { return !slices.Contains(localhost, s.Addr().Unmap()) }
			if rule.Protocol == "tcp" && !rule.Drop && r.First == r.Last && len(bound) > 0 && !slices.ContainsFunc(bound, elsewhere) {
				local = append(local, strconv.Itoa(int(r.First)))
			}
		}
	}
	if len(local) == 0 {
		return v
	}
	slices.Sort(local)
	return asWarning(prove.Failed(expected, "a rule allows port "+text.Few(slices.Compact(local))+", but its service listens only on localhost",
		"make the service listen on the machine's address, and look for another of its files that overrides yours; or remove the rule"))
}
