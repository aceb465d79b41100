package azure

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/azuretest"
	"github.com/provisionr/provisionr/server/provider"
)

// Firewall rules name a source pool by its application security group, which is tied to one virtual network. A pool that moves to
// another network gets a second group, and the first is deleted when the move is complete.
func TestSourcesFollowAChangeOfNetwork(t *testing.T) {
	inLab(t, func(l *lab) {
		l.AddNetwork("second")
		// ensure applies the pool's firewall in a network, and makes later launches use that network.
		ensure := func(network string, inOtherNetworks bool, rules ...provider.FirewallRule) {
			l.wish.Network.Spec.Id = network
			time.Sleep(sweepEvery)
			firewall := provider.Firewall{Pool: "web", Network: l.wish.Network, OtherNetworks: inOtherNetworks, Rules: rules}
			l.must(l.p.EnsureFirewall(l.t.Context(), firewall))
		}
		sourceOfMachine := func(id string) string {
			return baseName(*ipConfigOf(l.Interface(nameOf(id))).ApplicationSecurityGroups[0].ID)
		}
		first := groupName(cluster, "web")
		self := provider.FirewallRule{Protocol: "tcp", First: 80, Last: 80, Pool: "web"}
		ensure(azuretest.Network, false, self)
		l.must(l.launch("m-old", 1))
		// During the move, the pool has a machine in each network.
		ensure("second", true)
		l.must(l.launch("m-new", 1))
		second := sourceOfMachine("m-new")
		l.wantEqual("the first source", sourceOfMachine("m-old"), first)

		// After the move, only the second group is used and remains. The source "" is that of the deny rules.
		l.must(l.p.Terminate(l.t.Context(), "m-old", ""))
		ensure("second", false, self)
		l.wantEqual("the rules' sources", slices.Sorted(maps.Keys(sourcesOf(l.Groups()[first]))), []string{"", second})
		time.Sleep(sweepEvery)
		left, err := l.p.listAppGroups(l.t.Context())
		l.must(err)
		l.wantEqual("the sources that are left", left, map[string][]string{"web": {second}})
	})
}
