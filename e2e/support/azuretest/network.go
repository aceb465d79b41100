package azuretest

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"
)

const (
	succeeded, updating = armnetwork.ProvisioningStateSucceeded, armnetwork.ProvisioningStateUpdating
	joinAppGroupPrefix  = "Microsoft.Network/applicationSecurityGroups/join"
)

// newNetwork returns a virtual network with the range 10.N.0.0/16.
func newNetwork(name string, n int) *armnetwork.VirtualNetwork {
	id := idOf("Microsoft.Network/virtualNetworks", name)
	subnet := func(name, cidr string) *armnetwork.Subnet {
		return &armnetwork.Subnet{Name: &name, ID: new(*id + "/subnets/" + name), Properties: &armnetwork.SubnetPropertiesFormat{
			AddressPrefixes: []*string{&cidr}, DefaultOutboundAccess: new(false),
		}}
	}
	properties := armnetwork.VirtualNetworkPropertiesFormat{
		Subnets: []*armnetwork.Subnet{
			subnet("AzureBastionSubnet", fmt.Sprintf("10.%d.255.0/26", n)), subnet("default", fmt.Sprintf("10.%d.0.0/20", n)),
		},
	}
	return &armnetwork.VirtualNetwork{Name: &name, ID: id, Location: new(Region), Properties: &properties}
}

func ipConfigOf(nic *armnetwork.Interface) *armnetwork.InterfaceIPConfigurationPropertiesFormat {
	return nic.Properties.IPConfigurations[0].Properties
}

// checkReference returns an error unless the resource with the given ID exists in t and the client is permitted to perform action.
func checkReference[T any](c *call, t *table[T], id *string, action string) error {
	if t.find(deref(id)) == nil {
		return newAPIError(http.StatusBadRequest, "InvalidResourceReference", "Resource %s was not found.", deref(id))
	}
	return c.checkPermissions("LinkedAuthorizationFailed", action)
}

func (c *call) putInterface(name string, nic *armnetwork.Interface) error {
	if all := deref(nic.Properties).IPConfigurations; len(all) != 1 || all[0].Name == nil || deref(all[0].Properties).Subnet == nil {
		return errors.New("one named IP configuration with a subnet is required")
	}
	ip, network := ipConfigOf(nic), c.networks.find(networkOf(nic))
	if network == nil {
		return errors.New("the virtual network is unknown")
	}
	subnets := network.Properties.Subnets
	n := slices.IndexFunc(subnets, func(s *armnetwork.Subnet) bool { return strings.EqualFold(*s.ID, deref(ip.Subnet.ID)) })
	// Subnet 0 is reserved for Azure Bastion.
	if n < 1 {
		return errors.New("the subnet is unknown or reserved")
	}
	err := cmp.Or(checkResource(name, nic.Location, nic.Tags),
		c.checkPermissions("LinkedAuthorizationFailed", "Microsoft.Network/virtualNetworks/subnets/join/action"))
	if g := nic.Properties.NetworkSecurityGroup; g != nil {
		err = cmp.Or(err, checkReference(c, &c.securityGroups, g.ID, "Microsoft.Network/networkSecurityGroups/join/action"))
	}
	for _, g := range ip.ApplicationSecurityGroups {
		err = cmp.Or(err, checkReference(c, &c.appSecurityGroups, g.ID, joinAppGroupPrefix+"IpConfiguration/action"),
			c.checkSameNetwork(nic, deref(g.ID)))
	}
	if a := ip.PublicIPAddress; a != nil {
		err = cmp.Or(err, checkReference(c, &c.addresses, a.ID, "Microsoft.Network/publicIPAddresses/join/action"))
	}
	if err != nil {
		return err
	}
	nic.Name, nic.ID, nic.Properties.ProvisioningState = &name, idOf("Microsoft.Network/networkInterfaces", name), new(updating)
	if old := c.interfaces.find(name); old != nil {
		nic.Properties.VirtualMachine, ip.PrivateIPAddress = old.Properties.VirtualMachine, ipConfigOf(old).PrivateIPAddress
	} else {
		ip.PrivateIPAddress = new(c.freeAddress(subnets[n]))
	}
	if a := ip.PublicIPAddress; a != nil {
		c.addresses.find(*a.ID).Properties.IPConfiguration = &armnetwork.IPConfiguration{ID: nic.ID}
	}
	c.interfaces.put(name, nic, time.Now())
	c.finishLater(func() { nic.Properties.ProvisioningState = new(succeeded) })
	return nil
}

func networkOf(nic *armnetwork.Interface) string {
	id, _, _ := strings.Cut(deref(deref(ipConfigOf(nic).Subnet).ID), "/subnets/")
	return id
}

// checkSameNetwork returns an error if the application security group has interfaces in a different virtual network than nic (Azure
// documentation, "Application security groups").
func (c *call) checkSameNetwork(nic *armnetwork.Interface, group string) error {
	isGroup := func(g *armnetwork.ApplicationSecurityGroup) bool { return strings.EqualFold(deref(g.ID), group) }
	for _, other := range c.interfaces.rows {
		if slices.ContainsFunc(ipConfigOf(other).ApplicationSecurityGroups, isGroup) && !strings.EqualFold(networkOf(other), networkOf(nic)) {
			return fmt.Errorf("%s has interfaces in another virtual network", group)
		}
	}
	return nil
}

// freeAddress returns the lowest unused address of a subnet, so a released address is soon reused. Azure reserves the first four.
func (s *Server) freeAddress(subnet *armnetwork.Subnet) string {
	used := map[string]bool{}
	for _, nic := range s.interfaces.rows {
		used[*ipConfigOf(nic).PrivateIPAddress] = true
	}
	a := netip.MustParsePrefix(*subnet.Properties.AddressPrefixes[0]).Addr()
	for n := 0; n < 4 || used[a.String()]; n++ {
		a = a.Next()
	}
	return a.String()
}

func (c *call) deleteInterface(name string) error {
	switch nic := c.interfaces.find(name); {
	case nic == nil:
	case nic.Properties.VirtualMachine != nil:
		return newAPIError(http.StatusBadRequest, "NicInUse", "Interface %s is used by a VM.", name)
	case time.Now().Before(c.reserved[name].until):
		return interfaceReservedError(c.reserved[name].vm)
	default:
		c.removeInterface(nic)
	}
	c.finishLater(func() {})
	return nil
}

func (s *Server) removeInterface(nic *armnetwork.Interface) {
	s.interfaces.remove(*nic.Name)
	if a := ipConfigOf(nic).PublicIPAddress; a != nil {
		s.addresses.find(*a.ID).Properties.IPConfiguration = nil
	}
}

func (c *call) putAddress(name string, a *armnetwork.PublicIPAddress) error {
	standard := deref(deref(a.SKU).Name) == armnetwork.PublicIPAddressSKUNameStandard
	switch err := checkResource(name, a.Location, a.Tags); {
	case err != nil:
		return err
	case !standard || deref(deref(a.Properties).PublicIPAllocationMethod) != armnetwork.IPAllocationMethodStatic:
		return errors.New("only static addresses of the standard SKU can be created")
	case c.addresses.find(name) != nil:
		a.Properties.IPConfiguration = c.addresses.find(name).Properties.IPConfiguration
	case int64(len(c.addresses.rows)) >= c.quotaLimit("PublicIPAddresses"):
		return newAPIError(http.StatusBadRequest, "PublicIPCountLimitReached", "No more public addresses can be created in this region.")
	}
	a.Name, a.ID, a.Properties.ProvisioningState = &name, idOf("Microsoft.Network/publicIPAddresses", name), new(updating)
	a.Properties.IPAddress = new(fmt.Sprintf("203.0.113.%d", 1+crc32.ChecksumIEEE([]byte(name))%254))
	c.addresses.put(name, a, time.Now())
	c.finishLater(func() { a.Properties.ProvisioningState = new(succeeded) })
	return nil
}

func (c *call) deleteAddress(name string) error {
	if deref(deref(c.addresses.find(name)).Properties).IPConfiguration != nil {
		return newAPIError(http.StatusBadRequest, "PublicIPAddressCannotBeDeleted", "Address %s is in use.", name)
	}
	c.addresses.remove(name)
	c.finishLater(func() {})
	return nil
}

var portRangePattern = regexp.MustCompile(`^(\*|\d{1,5}(-\d{1,5})?)$`)

func (c *call) checkRule(r armnetwork.SecurityRulePropertiesFormat) error {
	_, prefixErr := netip.ParsePrefix(deref(r.SourceAddressPrefix))
	validPrefix := prefixErr == nil || deref(r.SourceAddressPrefix) == "*"
	hasRequiredFields := r.Access != nil && r.Direction != nil && r.DestinationAddressPrefix != nil
	switch groups := r.SourceApplicationSecurityGroups; {
	case !hasRequiredFields || deref(r.Priority) < 100 || deref(r.Priority) > 4096:
		return errors.New("a rule needs access, direction, destination and a priority from 100 to 4096")
	case !slices.Contains(armnetwork.PossibleSecurityRuleProtocolValues(), deref(r.Protocol)):
		return fmt.Errorf("protocol %q", deref(r.Protocol))
	case !portRangePattern.MatchString(deref(r.SourcePortRange)) || !portRangePattern.MatchString(deref(r.DestinationPortRange)):
		return errors.New("a rule needs source and destination ports")
	case len(groups) == 1 && r.SourceAddressPrefix == nil:
		return checkReference(c, &c.appSecurityGroups, groups[0].ID, joinAppGroupPrefix+"NetworkSecurityRule/action")
	case len(groups) > 0 || !validPrefix:
		return errors.New("a rule needs one source")
	}
	return nil
}

func (c *call) putSecurityGroup(name string, g *armnetwork.SecurityGroup) error {
	rules := deref(g.Properties).SecurityRules
	names, priorities := map[string]bool{}, map[int32]bool{}
	err := checkResource(name, g.Location, g.Tags)
	for _, r := range rules {
		err = cmp.Or(err, c.checkRule(deref(r.Properties)))
		names[deref(r.Name)], priorities[deref(deref(r.Properties).Priority)] = true, true
	}
	hasDuplicates := len(names) != len(rules) || len(priorities) != len(rules)
	if err != nil || len(rules) > 1000 || hasDuplicates {
		return cmp.Or(err, errors.New("there may be 1000 rules, each with a name and priority of its own"))
	}
	g.Name, g.ID = &name, idOf("Microsoft.Network/networkSecurityGroups", name)
	g.Properties = &armnetwork.SecurityGroupPropertiesFormat{SecurityRules: rules, ProvisioningState: new(updating)}
	c.securityGroups.put(name, g, time.Now())
	c.finishLater(func() { g.Properties.ProvisioningState = new(succeeded) })
	return nil
}

func (c *call) deleteSecurityGroup(name string) error {
	for _, nic := range c.interfaces.rows {
		if nameFromID(deref(deref(nic.Properties.NetworkSecurityGroup).ID)) == name {
			return newAPIError(http.StatusBadRequest, "InUseNetworkSecurityGroupCannotBeDeleted", "%s is used by %s.", name, *nic.Name)
		}
	}
	c.securityGroups.remove(name)
	c.finishLater(func() {})
	return nil
}

func (c *call) putAppSecurityGroup(name string, g *armnetwork.ApplicationSecurityGroup) error {
	if err := checkResource(name, g.Location, g.Tags); err != nil {
		return err
	}
	g.Name, g.ID = &name, idOf("Microsoft.Network/applicationSecurityGroups", name)
	c.appSecurityGroups.put(name, g, time.Now())
	c.finishLater(func() {})
	return nil
}

func (c *call) deleteAppSecurityGroup(name string) error {
	var used []*armnetwork.ApplicationSecurityGroup
	for _, nic := range c.interfaces.rows {
		used = append(used, ipConfigOf(nic).ApplicationSecurityGroups...)
	}
	for _, g := range c.securityGroups.rows {
		for _, r := range g.Properties.SecurityRules {
			used = append(used, r.Properties.SourceApplicationSecurityGroups...)
		}
	}
	if slices.ContainsFunc(used, func(g *armnetwork.ApplicationSecurityGroup) bool { return nameFromID(*g.ID) == name }) {
		return newAPIError(http.StatusBadRequest, "ApplicationSecurityGroupInUse", "%s is in use.", name)
	}
	c.appSecurityGroups.remove(name)
	c.finishLater(func() {})
	return nil
}
