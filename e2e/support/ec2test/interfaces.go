package ec2test

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

// networkInterface is created together with an instance. When the instance terminates, the interface is either deleted or left
// detached.
type networkInterface struct {
	id, attachment, mac        string
	description                string
	subnet                     *subnet
	instance                   *instance
	groups                     []*group
	address, public, address6  netip.Addr
	deleteOnTermination        bool
	created, detached, deleted time.Time
	tags                       tagLog
}

func (n *networkInterface) existsAt(t time.Time) bool {
	return !t.Before(n.created) && (n.deleted.IsZero() || t.Before(n.deleted))
}

func (n *networkInterface) attachedAt(t time.Time) bool {
	return n.detached.IsZero() || t.Before(n.detached)
}

func (n *networkInterface) status(t time.Time) string {
	if n.attachedAt(t) {
		return "in-use"
	}
	return "available"
}

// nicIn is an InstanceNetworkInterfaceSpecification.
type nicIn struct {
	AssociatePublicIpAddress *bool
	DeleteOnTermination      *bool
	Description              string
	DeviceIndex              *int
	Groups                   []string
	Ipv6AddressCount         int
	Ipv6Addresses            []struct{ Ipv6Address string }
	NetworkInterfaceId       string
	PrivateIpAddress         string
	SubnetId                 string
}

// nicPlan is the validated specification of an instance's interface.
type nicPlan struct {
	address             netip.Addr
	public              *bool
	ipv6                int
	deleteOnTermination bool
	description         string
}

// checkNetwork validates the network settings of a RunInstances request, and stores the subnet and security groups in p. They may be
// given for the instance or for its interface, but not for both (API reference of RunInstances: NetworkInterfaces, SecurityGroupIds,
// SubnetId).
func (p *launchPlan) checkNetwork(c *call) *apiError {
	in := p.in
	p.nic = nicPlan{deleteOnTermination: true, ipv6: in.Ipv6AddressCount}
	subnetID, groupIDs, address := in.SubnetId, in.SecurityGroupIds, in.PrivateIpAddress
	if len(in.NetworkInterfaces) > 0 {
		for _, x := range [...]struct {
			isSet       bool
			description string
		}{
			{len(in.SecurityGroupIds)+len(in.SecurityGroups) > 0, "instance-level security groups"},
			{in.SubnetId != "", "an instance-level subnet ID"},
			{in.PrivateIpAddress != "", "an instance-level private address"},
			{in.Ipv6AddressCount > 0, "an instance-level IPv6 address count"},
		} {
			if x.isSet {
				return newAPIError("InvalidParameterCombination", "Network interfaces and %s may not be specified on the same request",
					x.description)
			}
		}
		if len(in.NetworkInterfaces) > 1 || in.NetworkInterfaces[0].NetworkInterfaceId != "" || len(in.NetworkInterfaces[0].Ipv6Addresses) > 0 {
			return c.violation("UnsupportedOperation", "not implemented here: several or existing network interfaces, chosen IPv6 addresses")
		}
		n := in.NetworkInterfaces[0]
		if n.DeviceIndex == nil {
			return newAPIError("MissingParameter", "Each network interface requires a device index.")
		}
		if *n.DeviceIndex != 0 {
			return newAPIError("InvalidParameterValue", "A primary network interface has a device index of 0")
		}
		subnetID, groupIDs, address = n.SubnetId, n.Groups, n.PrivateIpAddress
		p.nic = nicPlan{public: n.AssociatePublicIpAddress, ipv6: n.Ipv6AddressCount, deleteOnTermination: true, description: n.Description}
		if n.DeleteOnTermination != nil {
			p.nic.deleteOnTermination = *n.DeleteOnTermination
		}
	}
	if apiErr := p.findSubnet(c, subnetID); apiErr != nil {
		return apiErr
	}
	v := c.server.defaultVPC()
	if p.subnet != nil {
		v = p.subnet.vpc
	}
	if apiErr := p.findGroups(c, v, groupIDs); apiErr != nil {
		return apiErr
	}
	return p.checkAddress(c, address)
}

func (p *launchPlan) findSubnet(c *call, id string) *apiError {
	zone := p.in.Placement.AvailabilityZone
	if zone != "" && !slices.Contains(c.server.zones(), zone) {
		return newAPIError("InvalidParameterValue", "Invalid availability zone: [%s]", zone)
	}
	if id == "" {
		if c.server.defaultVPC() == nil {
			return newAPIError("VPCIdNotSpecified", "No default VPC for this user. GroupName is only supported for EC2-Classic and default VPC.")
		}
		return nil
	}
	var apiErr *apiError
	if p.subnet, apiErr = c.subnet(id); apiErr != nil {
		return apiErr
	}
	if zone != "" && zone != p.subnet.zone {
		return newAPIError("InvalidParameterCombination", "The subnet '%s' is not in the Availability Zone '%s'", id, zone)
	}
	return nil
}

func (p *launchPlan) findGroups(c *call, v *vpc, ids []string) *apiError {
	for _, id := range ids {
		g, apiErr := c.group(id)
		if apiErr != nil {
			return apiErr
		}
		if g.vpc != v {
			return newAPIError("InvalidParameter", "Security group %s and subnet %s belong to different networks.", g.id, p.subnetID())
		}
		p.groups = append(p.groups, g)
	}
	for _, name := range p.in.SecurityGroups {
		if v == nil || !v.isDefault {
			return newAPIError("InvalidParameterCombination", "The parameter groupName cannot be used with the parameter subnet")
		}
		g, apiErr := c.groupNamed(name, v)
		if apiErr != nil {
			return apiErr
		}
		p.groups = append(p.groups, g)
	}
	if len(p.groups) == 0 {
		g, apiErr := c.groupNamed("default", v)
		if apiErr != nil {
			return apiErr
		}
		p.groups = []*group{g}
	}
	if len(p.groups) > maxGroupsPerInterface {
		return newAPIError("SecurityGroupsPerInterfaceLimitExceeded", "The maximum number of security groups per interface has been reached.")
	}
	return nil
}

func (p *launchPlan) subnetID() string {
	if p.subnet == nil {
		return ""
	}
	return p.subnet.id
}

func (p *launchPlan) checkAddress(c *call, address string) *apiError {
	if p.nic.ipv6 > 0 && (p.subnet == nil || !p.subnet.cidr6.IsValid()) {
		return newAPIError("InvalidParameterValue", "The subnet '%s' has no IPv6 CIDR block", p.subnetID())
	}
	if p.nic.ipv6 > 1 {
		return c.violation("UnsupportedOperation", "not implemented here: more than one IPv6 address")
	}
	if address == "" {
		return nil
	}
	if p.in.MaxCount > 1 {
		return newAPIError("InvalidParameterCombination", "A private IP address cannot be specified when launching more than one instance")
	}
	if p.subnet == nil {
		return newAPIError("InvalidParameterCombination",
			"Specifying an IP address is only valid for VPC instances and thus requires a subnet in which to launch")
	}
	a, ok := parseAddr(address, p.subnet.cidr)
	if !ok {
		return newAPIError("InvalidParameterValue", "Address %s does not fall within the subnet's address range", address)
	}
	for _, n := range c.server.interfaces {
		if n.subnet == p.subnet && n.address == a && n.existsAt(c.now) {
			return newAPIError("InvalidIPAddress.InUse", "Address %s is in use.", a)
		}
	}
	p.nic.address = a
	return nil
}

func (c *call) makeInterface(i *instance, p *launchPlan) {
	s := c.server
	n := &networkInterface{
		id: s.newID("eni"), attachment: s.newID("eni-attach"), subnet: p.subnet, instance: i, groups: p.groups, address: p.nic.address,
		description: p.nic.description, deleteOnTermination: p.nic.deleteOnTermination, created: c.now,
		tags: newTags(c.now, p.tags["network-interface"]),
	}
	x := s.randomHex(8)
	n.mac = "02:0a:" + x[0:2] + ":" + x[2:4] + ":" + x[4:6] + ":" + x[6:8]
	if !n.address.IsValid() {
		n.address = c.takeAddress(p.subnet)
	}
	public := p.subnet.public
	if p.nic.public != nil {
		public = *p.nic.public
	}
	s.ids++
	if public {
		n.public = nthAddress(netip.MustParsePrefix("198.18.0.0/15"), uint32(s.ids))
	}
	if p.nic.ipv6 > 0 {
		b := p.subnet.cidr6.Addr().As16()
		b[13], b[14], b[15] = byte(s.ids>>16), byte(s.ids>>8), byte(s.ids)
		n.address6 = netip.AddrFrom16(b)
	}
	i.nic = n
	s.interfaces = append(s.interfaces, n)
}

func (c *call) networkInterface(id string) (*networkInterface, *apiError) {
	if !wellFormed(id, "eni-") {
		return nil, newAPIError("InvalidNetworkInterfaceId.Malformed", "Invalid id: \"%s\"", id)
	}
	for _, n := range c.server.interfaces {
		if n.id == id && n.existsAt(c.staleNow) && n.existsAt(c.now) {
			return n, nil
		}
	}
	return nil, newAPIError("InvalidNetworkInterfaceID.NotFound", "The networkInterface ID '%s' does not exist", id)
}

type deleteInterfaceIn struct {
	DryRun             bool
	NetworkInterfaceId string
}

func deleteInterface(c *call, in *deleteInterfaceIn) (any, *apiError) {
	n, apiErr := c.networkInterface(in.NetworkInterfaceId)
	if apiErr != nil {
		return nil, apiErr
	}
	if n.attachedAt(c.now) {
		return nil, newAPIError("InvalidNetworkInterface.InUse", "Network interface '%s' is currently in use.", n.id)
	}
	n.deleted = c.now
	return successOut{true}, nil
}

// Interfaces returns the network interfaces that exist, sorted by ID.
func (s *Server) Interfaces() []Interface {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	var out []Interface
	for _, n := range s.interfaces {
		if !n.existsAt(now) {
			continue
		}
		x := Interface{
			ID: n.id, State: n.status(now), Subnet: n.subnet.id, Address: n.address, DeleteOnTermination: n.deleteOnTermination,
			Tags: n.tags.at(now),
		}
		if n.attachedAt(now) {
			x.Instance = n.instance.id
		}
		for _, g := range n.groups {
			x.Groups = append(x.Groups, g.id)
		}
		out = append(out, x)
	}
	slices.SortFunc(out, func(a, b Interface) int { return strings.Compare(a.ID, b.ID) })
	return out
}
