package azuretest

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	"github.com/provisionr/provisionr/internal/api/permissions"
)

// Documented returns the permissions (Azure's "actions") that `provider policy azure` prints. Every pool needs those in always, and all
// adds those of the optional features.
func Documented() (always, all []string) {
	return permissions.Azure.With().Names(), permissions.Azure.Names()
}

// Violations describes the requests received so far that a correct client would never send.
func (s *Server) Violations() []string {
	defer s.lock()()
	return slices.Clone(s.violations)
}

// Allow replaces the actions that the client's role permits.
func (s *Server) Allow(actions ...string) {
	defer s.lock()()
	s.config.Actions = actions
}

// SetQuota sets a quota, such as cores or virtualMachines, to the amount that VMs currently use plus more. For PublicIPAddresses,
// more is the whole limit.
func (s *Server) SetQuota(name string, more int) {
	defer s.lock()()
	s.quotas[name] = int64(s.vmUsage()[name] + more)
}

// SetCapacity limits the region's capacity to the current number of VMs plus more.
func (s *Server) SetCapacity(more int) {
	defer s.lock()()
	s.capacity = len(s.vms.rows) + more
}

// SellOut removes all capacity from a zone. If atOnce is true, requests for VMs there are rejected. Otherwise they are accepted and
// fail later.
func (s *Server) SellOut(zone string, atOnce bool) {
	defer s.lock()()
	s.soldOut[zone] = atOnce
}

// AcceptTerms accepts the marketplace terms of all images.
func (s *Server) AcceptTerms() {
	defer s.lock()()
	s.termsAccepted = true
}

// Add creates a resource that can only be read, such as a route table, and returns its ID. path follows "providers/" in that ID.
func (s *Server) Add(path string, resource any) string {
	defer s.lock()()
	id := groupID + "/providers/" + path
	s.readOnly[strings.ToLower(id)] = resource
	return id
}

// AddNetwork creates another virtual network.
func (s *Server) AddNetwork(name string) {
	defer s.lock()()
	s.networks.put(name, newNetwork(name, 60+len(s.networks.rows)), time.Time{})
}

// ChangeSubnet changes the machines' subnet.
func (s *Server) ChangeSubnet(change func(*armnetwork.SubnetPropertiesFormat)) {
	defer s.lock()()
	change(s.networks.find(Network).Properties.Subnets[1].Properties)
}

// ChangeVM changes a VM, and reports whether it exists.
func (s *Server) ChangeVM(name string, change func(*VM)) bool {
	defer s.lock()()
	if vm := s.vms.find(name); vm != nil {
		change(vm)
	}
	return s.vms.find(name) != nil
}

// Evict deletes a VM as Azure does when it takes spot capacity back.
func (s *Server) Evict(name string) {
	defer s.lock()()
	s.removeVM(s.vms.find(name))
}

// AddRule adds a rule to a network security group.
func (s *Server) AddRule(group string, rule armnetwork.SecurityRulePropertiesFormat) {
	defer s.lock()()
	g := s.securityGroups.find(group).Properties
	g.SecurityRules = append(g.SecurityRules, &armnetwork.SecurityRule{Name: new("by-hand"), Properties: &rule})
}

// AddDisk creates a disk.
func (s *Server) AddDisk(name string, d armcompute.Disk) {
	defer s.lock()()
	d.Name, d.ID, d.Location = &name, idOf("Microsoft.Compute/disks", name), new(Region)
	s.disks.put(name, &d, time.Time{})
}

// AddBare creates a minimal resource: a running VM with nothing attached if vm is true, and otherwise a network interface without an
// address. It returns a function that deletes the resource.
func (s *Server) AddBare(name string, tags map[string]*string, vm bool) (remove func()) {
	defer s.lock()()
	if vm {
		s.vms.put(name, &VM{State: "Succeeded", Power: "running", VirtualMachine: armcompute.VirtualMachine{
			Name: &name, ID: idOf("Microsoft.Compute/virtualMachines", name), Location: new(Region), Tags: tags,
			Properties: &armcompute.VirtualMachineProperties{HardwareProfile: &armcompute.HardwareProfile{}},
		}}, time.Time{})
	} else {
		ip := &armnetwork.InterfaceIPConfiguration{Properties: &armnetwork.InterfaceIPConfigurationPropertiesFormat{PrivateIPAddress: new("")}}
		s.interfaces.put(name, &armnetwork.Interface{
			Name: &name, Location: new(Region), Tags: tags,
			Properties: &armnetwork.InterfacePropertiesFormat{IPConfigurations: []*armnetwork.InterfaceIPConfiguration{ip}},
		}, time.Time{})
	}
	return func() {
		defer s.lock()()
		s.vms.remove(name)
		s.interfaces.remove(name)
	}
}

// VMs returns all VMs by name, including their custom data. The copies are shallow, so the caller must not modify them through
// pointers.
func (s *Server) VMs() map[string]VM {
	defer s.lock()()
	all := map[string]VM{}
	for name, vm := range s.vms.rows {
		all[name] = *vm
	}
	return all
}

// Made returns how many VMs have ever been allocated under each name.
func (s *Server) Made() map[string]int {
	defer s.lock()()
	return maps.Clone(s.allocations)
}

// Interface returns a copy of an interface, or the zero value.
func (s *Server) Interface(name string) (nic armnetwork.Interface) {
	defer s.lock()()
	if data, err := json.Marshal(deref(s.interfaces.find(name))); err == nil {
		_ = json.Unmarshal(data, &nic) // it was just encoded
	}
	return nic
}

// Groups returns the rules of each network security group, by name. It includes the application security groups: their value is nil,
// unless a network security group has the same name.
func (s *Server) Groups() map[string][]*armnetwork.SecurityRule {
	defer s.lock()()
	all := map[string][]*armnetwork.SecurityRule{}
	for name := range s.appSecurityGroups.rows {
		all[name] = nil
	}
	for name, g := range s.securityGroups.rows {
		all[name] = slices.Clone(g.Properties.SecurityRules)
	}
	return all
}

// Unused returns a sorted list of the network interfaces, public addresses and disks that are not attached to anything.
func (s *Server) Unused() (all []string) {
	defer s.lock()()
	for name, nic := range s.interfaces.rows {
		if nic.Properties.VirtualMachine == nil {
			all = append(all, "interface "+name)
		}
	}
	for name, a := range s.addresses.rows {
		if a.Properties.IPConfiguration == nil {
			all = append(all, "address "+name)
		}
	}
	for name, d := range s.disks.rows {
		if d.ManagedBy == nil {
			all = append(all, "disk "+name)
		}
	}
	slices.Sort(all)
	return all
}
