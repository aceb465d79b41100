package attention

import (
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Of two networks on one host that are neither routed nor blocked, the second by name gets a warning that the first can reach it.
// Routed and blocked networks, and networks of other providers, get no warning.
func TestNetworkThatIsOpenInOneDirection(t *testing.T) {
	network := func(name, provider string, routed, blocked bool) *provisionrv1.Network {
		spec := &provisionrv1.NetworkSpec{Provider: provider, BlockUnrouted: blocked}
		return &provisionrv1.Network{Metadata: &provisionrv1.Metadata{Name: name}, Spec: spec, HostRoutes: routed}
	}
	local := &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{}}}
	got := Cluster{
		Providers: []*provisionrv1.Provider{{Metadata: &provisionrv1.Metadata{Name: "local"}, Spec: local}},
		Networks: []*provisionrv1.Network{
			network("b", "local", false, false), network("a", "local", false, false),
			network("routed", "local", true, false), network("blocked", "local", false, true), network("elsewhere", "cloud", false, false),
		},
	}.Concerns(nil, time.Now())
	if len(got) != 1 || got[0].Title != "Network b may be reached from a without a route" {
		t.Errorf("concerns = %+v, want only the warning that a can reach b", got)
	}
}
