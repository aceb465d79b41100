package vspheretest

import (
	"cmp"
	"slices"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/types"
)

// Machine is the actual state of a cloned virtual machine as of the last request, for tests to inspect.
type Machine struct {
	Ref types.ManagedObjectReference
	// Clone is the request that made it.
	Clone *types.CloneVM_Task
	// Extra is its extraConfig, even while the clone is in progress and the API hides it.
	Extra map[string]string
	// Booted says that it was ever powered on.
	Booted, PoweredOn, Destroyed bool
	Resets, Starts               int
	// AskedToShutDown says that its real guest was asked to shut down since it was last powered on.
	AskedToShutDown bool
	// MAC is the address of its network card.
	MAC string
	// Disks are sorted by their units.
	Disks []Disk
}

// Machines returns all VMs that were ever cloned, sorted by ID. It does not wait for a request in progress.
func (s *Server) Machines() []Machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []Machine
	for _, m := range s.machines {
		all = append(all, *m)
	}
	slices.SortFunc(all, func(a, b Machine) int { return cmp.Compare(a.Ref.Value, b.Ref.Value) })
	return all
}

// updateMachine calls f with the record of a VM, creating the record if necessary.
func (s *Server) updateMachine(vm types.ManagedObjectReference, f func(*Machine)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.machines[vm] == nil {
		s.machines[vm] = &Machine{Ref: vm}
	}
	f(s.machines[vm])
}

// syncMachines updates all records from the simulator's current state.
func (s *Server) syncMachines() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ref, m := range s.machines {
		vm, exists := s.objects.Get(ref).(*simulator.VirtualMachine)
		m.Destroyed = !exists
		m.PoweredOn = exists && vm.Runtime.PowerState == types.VirtualMachinePowerStatePoweredOn
		if !exists {
			continue
		}
		m.MAC, m.Disks = hardwareOf(vm)
		m.Extra = map[string]string{}
		for _, entry := range cmp.Or(s.cloning[ref], vm.Config).ExtraConfig {
			m.Extra[entry.GetOptionValue().Key], _ = entry.GetOptionValue().Value.(string)
		}
	}
}
