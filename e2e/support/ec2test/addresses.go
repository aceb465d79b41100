package ec2test

import (
	"net/netip"
	"slices"
)

// Elastic are the account's Elastic IP addresses.
func Elastic() []string { return []string{"198.51.100.10", "198.51.100.11"} }

// association is that of an Elastic IP address with an instance; it ends with the instance.
type association struct {
	id       string
	instance *instance
}

type describeAddressesIn struct {
	DryRun                   bool
	Filters                  []filter
	PublicIps, AllocationIds []string
}

type xmlElastic struct {
	Address     string `xml:"publicIp"`
	Allocation  string `xml:"allocationId"`
	Domain      string `xml:"domain"`
	Instance    string `xml:"instanceId,omitempty"`
	Association string `xml:"associationId,omitempty"`
	Private     string `xml:"privateIpAddress,omitempty"`
}

type describeAddressesOut struct {
	Addresses []xmlElastic `xml:"addressesSet>item"`
}

func (a xmlElastic) attr(name string) ([]string, bool) {
	switch name {
	case "allocation-id":
		return []string{a.Allocation}, true
	case "instance-id":
		return []string{a.Instance}, true
	case "public-ip":
		return []string{a.Address}, true
	}
	return nil, false
}

func allocation(address string) string {
	return "eipalloc-0123456789abcde" + string("0123456789abcdef"[slices.Index(Elastic(), address)]) + "0"
}

// holding returns the current association of an address.
func (c *call) holding(address string) (association, bool) {
	a, ok := c.server.associations[address]
	return a, ok && alive(c.server.state(a.instance, c.now))
}

func describeAddresses(c *call, in *describeAddressesIn) (any, *apiError) {
	if refused := c.checkFilters(in.Filters, xmlElastic{}.attr); refused != nil {
		return nil, refused
	}
	if len(in.PublicIps)+len(in.AllocationIds) > 0 {
		return nil, c.violation("UnsupportedOperation", "not implemented here: PublicIps, AllocationIds")
	}
	var out describeAddressesOut
	for _, address := range Elastic() {
		a := xmlElastic{Address: address, Allocation: allocation(address), Domain: "vpc"}
		if held, ok := c.holding(address); ok {
			a.Instance, a.Association = held.instance.id, held.id
		}
		if c.match(in.Filters, nil, a.attr) {
			out.Addresses = append(out.Addresses, a)
		}
	}
	return out, nil
}

type associateIn struct {
	DryRun                   bool
	AllocationId, InstanceId string
	AllowReassociation       bool
}

type associateOut struct {
	ID string `xml:"associationId"`
}

func associateAddress(c *call, in *associateIn) (any, *apiError) {
	at := slices.IndexFunc(Elastic(), func(address string) bool { return allocation(address) == in.AllocationId })
	if at < 0 {
		return nil, refuse("InvalidAllocationID.NotFound", "The allocation ID '%s' does not exist", in.AllocationId)
	}
	i, refused := c.instance(in.InstanceId)
	if refused != nil {
		return nil, refused
	}
	if state := c.server.state(i, c.now); state != "running" {
		return nil, refuse("InvalidInstanceID", "The %s instance '%s' is not in a valid state for this operation.", state, i.id)
	}
	if held, ok := c.holding(Elastic()[at]); ok && held.instance != i && !in.AllowReassociation {
		return nil, refuse("Resource.AlreadyAssociated", "resource %s is already associated with associate-id %s", in.AllocationId, held.id)
	}
	made := association{c.server.newID("eipassoc"), i}
	c.server.associations[Elastic()[at]] = made
	i.nic.public = netip.MustParseAddr(Elastic()[at])
	return associateOut{made.id}, nil
}
