package attention

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// networkConcerns warns about networks that can be reached from another network although no route between them was declared.
//
// This affects providers that run machines on a server's own host. Among their networks that are neither routed nor marked
// blockUnrouted, the host lets each network reach those whose names sort after its own. With networks a and b, for example, the warning
// is that b can be reached from a.
func networkConcerns(networks []*provisionrv1.Network, providers []*provisionrv1.Provider) (concerns []Concern) {
	for _, p := range providers {
		if !spec.OnHost(p) {
			continue
		}
		var open []string
		for _, n := range networks {
			if n.GetSpec().GetProvider() == p.GetMetadata().GetName() && !n.GetHostRoutes() && !n.GetSpec().GetBlockUnrouted() {
				open = append(open, n.GetMetadata().GetName())
			}
		}
		slices.Sort(open)
		for i := 1; i < len(open); i++ {
			concerns = append(concerns, Concern{
				State:   Warning,
				Title:   "Network " + open[i] + " may be reached from " + strings.Join(open[:i], ", ") + " without a route",
				Detail:  "Add blockUnrouted: true to its spec to keep them apart, or routedTo to connect them, and apply it",
				URL:     "/providers#network-" + open[i],
				Command: "provisionr get network " + open[i] + " -o yaml",
			})
		}
	}
	return concerns
}
