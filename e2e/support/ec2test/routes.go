package ec2test

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Subnet describes a subnet for [Server.AddVPC].
type Subnet struct {
	// Name is the value of the subnet's Name tag.
	Name string
	// Zone is the suffix that is appended to the region's name, such as "a" or "-ham-1a".
	Zone string
	// Route gives the subnet its own route table, with this target for 0.0.0.0/0, such as igw-1, nat-1, tgw-1 or pcx-1. With "none" the
	// table has no default route, and with "blackhole" the route points to a deleted NAT gateway. If Route is empty, the subnet uses
	// the VPC's main table.
	Route string
	// MapPublic makes it assign public addresses by default.
	MapPublic bool
	// Outpost puts it on an Outpost.
	Outpost bool
}

// AddVPC adds a VPC with the range 10.60.0.0/16, and returns the IDs of its subnets by name. route is the default route of its main
// table, in the format of Subnet.Route. Each subnet has half as many addresses as the previous one.
func (s *Server) AddVPC(name, route string, subnets ...Subnet) (ids map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.makeVPC(name, "10.60.0.0/16", nil)
	v := s.vpcs[len(s.vpcs)-1]
	v.route = route
	ids = map[string]string{}
	for i, x := range subnets {
		n := &subnet{
			id: s.newID("subnet"), zone: s.config.Region + x.Zone, vpc: v, cidr: netip.PrefixFrom(nthAddress(v.cidr, uint32(i)<<12), 20+i),
			public: x.MapPublic, route: x.Route, outpost: x.Outpost,
		}
		n.tags.set(time.Time{}, "Name", x.Name)
		s.subnets = append(s.subnets, n)
		ids[x.Name] = n.id
		if !slices.Contains(s.zones(), n.zone) {
			for _, t := range s.types {
				t.zones = append(slices.Clip(t.zones), n.zone)
			}
		}
	}
	return ids
}

type describeTablesIn struct {
	DryRun     bool
	Filters    []filter
	MaxResults *int
	NextToken  *string
}

type xmlTable struct {
	ID     string     `xml:"routeTableId"`
	VPC    string     `xml:"vpcId"`
	Main   bool       `xml:"associationSet>item>main"`
	Subnet string     `xml:"associationSet>item>subnetId,omitempty"`
	State  string     `xml:"associationSet>item>associationState>state"`
	Routes []xmlRoute `xml:"routeSet>item"`
}

type xmlRoute struct {
	Destination string `xml:"destinationCidrBlock"`
	Gateway     string `xml:"gatewayId,omitempty"`
	NAT         string `xml:"natGatewayId,omitempty"`
	Transit     string `xml:"transitGatewayId,omitempty"`
	Peering     string `xml:"vpcPeeringConnectionId,omitempty"`
	State       string `xml:"state"`
}

type describeTablesOut struct {
	Tables []xmlTable `xml:"routeTableSet>item"`
	Next   string     `xml:"nextToken,omitempty"`
}

func (t xmlTable) filterValues(name string) ([]string, bool) {
	return []string{t.VPC}, name == "vpc-id"
}

// routeTable returns a subnet's own route table, or the VPC's main table if subnet is "". The main table does not list the subnets that
// use it (DescribeRouteTables, EC2 API Reference).
func (v *vpc) routeTable(subnet, target string) xmlTable {
	t := xmlTable{
		ID: "rtb-" + v.id[4:], VPC: v.id, Main: subnet == "", Subnet: subnet, State: "associated",
		Routes: []xmlRoute{{Destination: v.cidr.String(), Gateway: "local", State: "active"}},
	}
	if subnet != "" {
		t.ID = strings.Replace(subnet, "subnet", "rtb", 1)
	}
	r := xmlRoute{Destination: "0.0.0.0/0", State: "active"}
	switch kind, _, _ := strings.Cut(target, "-"); kind {
	case "", "none":
		return t
	case "blackhole":
		r.NAT, r.State = "nat-1", "blackhole"
	case "nat":
		r.NAT = target
	case "tgw":
		r.Transit = target
	case "pcx":
		r.Peering = target
	default:
		r.Gateway = target
	}
	t.Routes = append(t.Routes, r)
	return t
}

func describeTables(c *call, in *describeTablesIn) (any, *apiError) {
	if apiErr := c.checkFilters(in.Filters, xmlTable{}.filterValues); apiErr != nil {
		return nil, apiErr
	}
	var found []xmlTable
	for _, v := range c.server.vpcs {
		found = append(found, v.routeTable("", v.route))
	}
	for _, n := range c.server.subnets {
		if n.route != "" {
			found = append(found, n.vpc.routeTable(n.id, n.route))
		}
	}
	found = slices.DeleteFunc(found, func(t xmlTable) bool { return !c.matchesFilters(in.Filters, nil, t.filterValues) })
	found, next, apiErr := paginate(c, page{in.MaxResults, in.NextToken}, [2]int{5, 100}, found, func(t xmlTable) string { return t.ID })
	return describeTablesOut{found, next}, apiErr
}
