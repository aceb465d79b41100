package ec2test

import (
	"net/netip"
	"slices"
)

// Elastic returns the Elastic IP addresses of the fake's account.
func Elastic() []string { return []string{"198.51.100.10", "198.51.100.11"} }

// association binds an Elastic IP address to an instance, until that instance is terminated.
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

func (a xmlElastic) filterValues(name string) ([]string, bool) {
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

func allocationID(address string) string {
	return "eipalloc-0123456789abcde" + string("0123456789abcdef"[slices.Index(Elastic(), address)]) + "0"
}

func (c *call) currentAssociation(address string) (association, bool) {
	a, ok := c.server.associations[address]
	return a, ok && alive(c.server.state(a.instance, c.now))
}

func describeAddresses(c *call, in *describeAddressesIn) (any, *apiError) {
	if apiErr := c.checkFilters(in.Filters, xmlElastic{}.filterValues); apiErr != nil {
		return nil, apiErr
	}
	if len(in.PublicIps)+len(in.AllocationIds) > 0 {
		return nil, c.violation("UnsupportedOperation", "not implemented here: PublicIps, AllocationIds")
	}
	var out describeAddressesOut
	for _, address := range Elastic() {
		a := xmlElastic{Address: address, Allocation: allocationID(address), Domain: "vpc"}
		if current, ok := c.currentAssociation(address); ok {
			a.Instance, a.Association = current.instance.id, current.id
		}
		if c.matchesFilters(in.Filters, nil, a.filterValues) {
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
	index := slices.IndexFunc(Elastic(), func(address string) bool { return allocationID(address) == in.AllocationId })
	if index < 0 {
		return nil, newAPIError("InvalidAllocationID.NotFound", "The allocation ID '%s' does not exist", in.AllocationId)
	}
	i, apiErr := c.instance(in.InstanceId)
	if apiErr != nil {
		return nil, apiErr
	}
	if state := c.server.state(i, c.now); state != "running" {
		return nil, newAPIError("InvalidInstanceID", "The %s instance '%s' is not in a valid state for this operation.", state, i.id)
	}
	if current, ok := c.currentAssociation(Elastic()[index]); ok && current.instance != i && !in.AllowReassociation {
		return nil, newAPIError("Resource.AlreadyAssociated", "resource %s is already associated with associate-id %s", in.AllocationId, current.id)
	}
	made := association{c.server.newID("eipassoc"), i}
	c.server.associations[Elastic()[index]] = made
	i.nic.public = netip.MustParseAddr(Elastic()[index])
	return associateOut{made.id}, nil
}
