package aws

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// resolveInNewVPC creates a VPC whose main route table has the default route mainRoute, and resolves a pool's requirements in it. It
// returns the names of the chosen subnets, and the warnings and notes, with subnet IDs replaced by names.
func resolveInNewVPC(t *testing.T, c *fakeEC2, wish *provisionrv1.Wish, mainRoute string, subnets ...ec2test.Subnet) (names, messages string) {
	t.Helper()
	ids := c.AddVPC("own", mainRoute, subnets...)
	wish.Os, wish.Hardware = debian(), &provisionrv1.Hardware{Types: []string{"t3.micro"}}
	wish.Network = cmp.Or(wish.Network, &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{}})
	wish.Network.Spec.Id = "own"
	offer, err := c.provider(t, "c1", nil).Resolve(t.Context(), wish)
	if err != nil {
		t.Fatal(err)
	}
	for _, choice := range offer.GetChoices() {
		names += " " + choice.GetSubnet()
	}
	messages = strings.Join(slices.Concat(offer.GetWarnings(), offer.GetNotes()), "\n")
	for name, id := range ids {
		names, messages = strings.ReplaceAll(names, id, name), strings.ReplaceAll(messages, id, name)
	}
	return strings.TrimSpace(names), messages
}

// subnetsWithRoutes returns a subnet in zone a for each default route target, named after the target. For "", the subnet uses the main
// route table and is named "main".
func subnetsWithRoutes(routes ...string) (subnets []ec2test.Subnet) {
	for _, route := range routes {
		subnets = append(subnets, ec2test.Subnet{Name: cmp.Or(route, "main"), Zone: "a", Route: route})
	}
	return subnets
}

// In each case the first subnet has the most free addresses, and no subnet assigns public addresses, so only the routes can make
// another subnet win.
func TestSubnetsAreChosenByTheirRoutes(t *testing.T) {
	const (
		noRoute    = "no route for 0.0.0.0/0 leads out"
		onlyPublic = "set placement.publicAddress"
		useless    = "public addresses are useless"
	)
	for _, test := range []struct {
		public        bool     // whether the machines have public addresses
		main          string   // the default route of the main route table
		routes        []string // the default route of each subnet
		want, warning string
	}{
		{public: true, main: "none", routes: []string{"", "nat-1", "igw-1"}, want: "igw-1"},
		{public: true, main: "igw-1", routes: []string{"none", "nat-1", ""}, want: "main"},
		{public: true, main: "none", routes: []string{"", "nat-1"}, want: "nat-1", warning: useless},
		{main: "none", routes: []string{"igw-1", "", "tgw-1", "nat-1"}, want: "nat-1"},
		{main: "nat-1", routes: []string{"none", "igw-1", ""}, want: "main"},
		{main: "none", routes: []string{"blackhole", "pcx-1", "tgw-1"}, want: "tgw-1"},
		{main: "none", routes: []string{"", "vgw-1"}, want: "vgw-1"},
		{main: "nat-1", routes: []string{"igw-1", "blackhole"}, want: "blackhole", warning: noRoute},
		{main: "igw-1", routes: []string{""}, want: "main", warning: onlyPublic},
	} {
		wish := &provisionrv1.Wish{Placement: &provisionrv1.Placement{PublicAddress: test.public}}
		got, messages := resolveInNewVPC(t, startFakeEC2(t, ec2test.Config{ShortPages: true}), wish, test.main, subnetsWithRoutes(test.routes...)...)
		messagesOK := messages == ""
		if test.warning != "" {
			messagesOK = strings.HasPrefix(messages, "in "+got+", ") && strings.Contains(messages, test.warning)
		}
		if got != test.want || !messagesOK {
			t.Errorf("%+v: got subnet %s and messages %q, want %s and %q", test, got, messages, test.want, test.warning)
		}
	}
}

func TestHTTPProxySuppressesRouteWarning(t *testing.T) {
	wish := &provisionrv1.Wish{Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{HttpProxy: "http://10.60.0.9:3128"}}}
	if _, messages := resolveInNewVPC(t, startFakeEC2(t, ec2test.Config{}), wish, "none", subnetsWithRoutes("")...); messages != "" {
		t.Errorf("got %q, want no warning", messages)
	}
}

// Safeguard: if the routes cannot be read, no subnet is chosen.
func TestUnreadableRoutesChooseNoSubnet(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	wish := &provisionrv1.Wish{Os: debian()}
	c.Deny("DescribeRouteTables", true)
	_, err := c.provider(t, "c1", nil).Resolve(t.Context(), wish)
	if provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), "allow ec2:DescribeRouteTables, or name the subnets") {
		t.Errorf("denied: got %v, want Unauthorized with the remedy", err)
	}
	broken := &partialEC2{cloud: c, missingActions: map[string]cannedResponse{"DescribeRouteTables": {status: 500}}}
	if _, err := broken.provider(t, "c1", nil).Resolve(t.Context(), wish); provider.KindOf(err) != provider.Unknown {
		t.Errorf("a third-party server's failure: got %v, want Unknown", err)
	}
}

func TestNamedSubnetsNeedNoRoutes(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Deny("DescribeRouteTables", true)
	wish := &provisionrv1.Wish{Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Subnets: []string{"main"}}}}
	if got, messages := resolveInNewVPC(t, c, wish, "none", subnetsWithRoutes("nat-1", "")...); got != "main" || messages != "" {
		t.Errorf("got %q and %q, want the named subnet and no message", got, messages)
	}
}

func TestSubnetsOfAServerWithoutRouteTables(t *testing.T) {
	for want, public := range map[string]bool{"public": true, "private": false} {
		c := startFakeEC2(t, ec2test.Config{})
		ids := c.AddVPC("own", "none", ec2test.Subnet{Name: "public", Zone: "a", MapPublic: true}, ec2test.Subnet{Name: "private", Zone: "a"})
		m := &partialEC2{cloud: c, missingActions: map[string]cannedResponse{"DescribeRouteTables": unimplementedResponses()["code"]}}
		offer, err := m.provider(t, "c1", nil).Resolve(t.Context(), &provisionrv1.Wish{
			Os: debian(), Placement: &provisionrv1.Placement{PublicAddress: public},
			Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: "own"}},
		})
		if err != nil || offer.GetChoices()[0].GetSubnet() != ids[want] || !slices.Contains(offer.GetNotes(), unknownRoutesNote) {
			t.Errorf("got %v and %v, want the %s subnet and the note", offer, err, want)
		}
	}
}

func TestUnusualSubnetsOnlyOnRequest(t *testing.T) {
	for want, wish := range map[string]*provisionrv1.Wish{
		"usual":   {},
		"local":   {Placement: &provisionrv1.Placement{Zones: []string{"eu-central-1-ham-1a"}}},
		"outpost": {Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Subnets: []string{"outpost"}}}},
	} {
		got, _ := resolveInNewVPC(t, startFakeEC2(t, ec2test.Config{}), wish, "nat-1",
			ec2test.Subnet{Name: "outpost", Zone: "a", Outpost: true}, ec2test.Subnet{Name: "local", Zone: "-ham-1a"},
			ec2test.Subnet{Name: "wavelength", Zone: "-wl1-ber-wlz-1"}, ec2test.Subnet{Name: "usual", Zone: "a"})
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestIPv6OutranksRoutes(t *testing.T) {
	n := network{subnets: []subnet{{id: "public", defaultRoute: routeInternet}, {id: "dual", defaultRoute: routeNAT, ipv6: true}}}
	if got := n.subnetsFor(&provisionrv1.Placement{PublicAddress: true, Ipv6: true}); len(got) != 1 || got[0].id != "dual" {
		t.Errorf("got %+v, want dual", got)
	}
}

// TestGroupsFollowAChangeOfNetwork moves a pool to another VPC. It has a security group in both VPCs during the move, and only in the
// new VPC afterwards.
func TestGroupsFollowAChangeOfNetwork(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.AddVPC("own", "", ec2test.Subnet{Name: "a", Zone: "a"})
	p := c.provider(t, "c1", nil)
	for _, step := range []struct {
		network         string
		inOtherNetworks bool
		wantGroups      int
	}{
		{network: "", wantGroups: 1},
		{network: "own", inOtherNetworks: true, wantGroups: 2},
		{network: "", inOtherNetworks: true, wantGroups: 2},
		{network: "own", wantGroups: 1},
	} {
		network := &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: step.network}}
		f := provider.Firewall{ClusterID: "c1", Pool: "web", Network: network, OtherNetworks: step.inOtherNetworks}
		if err := p.EnsureFirewall(t.Context(), f); err != nil {
			t.Fatal(err)
		}
		groups := slices.DeleteFunc(c.Groups(), func(g ec2test.Group) bool { return g.Tags[provider.TagPool] != "web" })
		if plan, err := p.PlanFirewall(t.Context(), f); err != nil || len(plan.Lines()) > 0 || len(groups) != step.wantGroups {
			t.Fatalf("%+v: groups = %v, plan = %q, %v; want that many groups and an empty plan", step, groups, plan.Lines(), err)
		}
	}
}
