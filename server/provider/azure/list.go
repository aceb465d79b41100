package azure

import (
	"context"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	"github.com/provisionr/provisionr/server/provider"
)

// sweepEvery is how often disks and public addresses are listed, to find those that nothing uses.
const sweepEvery = time.Minute

// List implements provider.Provider. Besides VMs, it reports as stopped each machine of which only an interface, a public address or a
// disk remains, so that the caller can clean them up.
func (p *Provider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return provider.ListAll(func() ([]provider.Instance, error) {
		all, err := p.instances(ctx)
		if err != nil {
			return nil, err
		}
		nics, err := listAllPages(ctx, "interfaces", p.interfaces.NewListPager(p.resourceGroup, nil),
			func(r armnetwork.InterfacesClientListResponse) []*armnetwork.Interface { return r.Value })
		if err != nil {
			return nil, err
		}
		for _, nic := range nics {
			id := p.machineOf(nic.Location, nic.Tags)
			switch i, hasVM := all[id]; {
			// The interface is not this cluster's, or has a machine's tags without having its name.
			case id == "" || !strings.EqualFold(deref(nic.Name), nameOf(id)):
			case hasVM:
				i.Address = addressOf(nic)
				if i.Public, err = p.publicAddress(ctx, deref(deref(ipConfigOf(nic).PublicIPAddress).ID)); err != nil {
					return nil, err
				}
				all[id] = i
			default:
				all[id] = leftoverInstance(id)
			}
		}
		// Bypass the cache if a machine would be listed only because of an unused resource, which may have just been deleted.
		unused, err := p.unusedResources(ctx, func(id string) bool { return all[id].MachineID == "" })
		if err != nil {
			return nil, err
		}
		for id := range unused {
			if all[id].MachineID == "" {
				all[id] = leftoverInstance(id)
			}
		}
		return slices.SortedFunc(maps.Values(all), func(a, b provider.Instance) int { return strings.Compare(a.MachineID, b.MachineID) }), nil
	})
}

// publicAddress returns the IP address of the public address resource with the given ID, or the zero Addr if id is empty. Addresses are
// static, so they are cached; an unknown ID reloads the cache.
func (p *Provider) publicAddress(ctx context.Context, id string) (netip.Addr, error) {
	if id = strings.ToLower(id); id == "" {
		return netip.Addr{}, nil
	}
	listed := func(known map[string]netip.Addr) bool { _, ok := known[id]; return ok }
	known, err := provider.CachedIf(ctx, &p.cache, "public", sweepEvery, listed, func() (map[string]netip.Addr, error) {
		addresses, err := p.listAddresses(ctx)
		known := map[string]netip.Addr{id: {}} // Cache a miss too: the address may be in another resource group.
		for _, a := range addresses {
			known[strings.ToLower(deref(a.ID))], _ = netip.ParseAddr(deref(deref(a.Properties).IPAddress))
		}
		return known, err
	})
	return known[id], err
}

func (p *Provider) listAddresses(ctx context.Context) ([]armnetwork.PublicIPAddress, error) {
	return listAllPages(ctx, "public addresses", p.addresses.NewListPager(p.resourceGroup, nil),
		func(r armnetwork.PublicIPAddressesClientListResponse) []*armnetwork.PublicIPAddress { return r.Value })
}

// leftoverInstance returns the instance that List reports for a machine that has resources, but no VM.
func leftoverInstance(machineID string) provider.Instance {
	return provider.Instance{MachineID: machineID, ProviderID: nameOf(machineID), State: provider.Stopped}
}

// listVMs returns the cluster's VMs, without their status.
func (p *Provider) listVMs(ctx context.Context) ([]armcompute.VirtualMachine, error) {
	all, err := listAllPages(ctx, "VMs", p.vms.NewListPager(p.resourceGroup, nil),
		func(r armcompute.VirtualMachinesClientListResponse) []*armcompute.VirtualMachine { return r.Value })
	// Check the name too, because a user's copy of a VM has the same tags.
	return slices.DeleteFunc(all, func(vm armcompute.VirtualMachine) bool {
		id := p.machineOf(vm.Location, vm.Tags)
		return id == "" || !strings.EqualFold(deref(vm.Name), nameOf(id))
	}), err
}

// instances returns the cluster's VMs by machine ID. Power states require a second list, which has no tags and covers every VM of the
// subscription that the credentials may read (Azure/azure-rest-api-specs#42411).
func (p *Provider) instances(ctx context.Context) (map[string]provider.Instance, error) {
	all := map[string]provider.Instance{}
	vms, err := p.listVMs(ctx)
	if len(vms) == 0 {
		return all, err
	}
	pager := p.vms.NewListAllPager(&armcompute.VirtualMachinesClientListAllOptions{StatusOnly: new("true")})
	statuses, err := listAllPages(ctx, "the states of VMs", pager,
		func(r armcompute.VirtualMachinesClientListAllResponse) []*armcompute.VirtualMachine { return r.Value })
	views := map[string]*armcompute.VirtualMachineInstanceView{}
	for _, vm := range statuses {
		views[strings.ToLower(deref(vm.ID))] = deref(vm.Properties).InstanceView
	}
	for _, vm := range vms {
		id, properties := tag(vm.Tags, provider.TagMachine), deref(vm.Properties)
		properties.InstanceView = views[strings.ToLower(deref(vm.ID))]
		all[id] = provider.Instance{MachineID: id, ProviderID: nameOf(id), State: stateOf(properties)}
	}
	return all, err
}

// findStatus returns the code, without prefix, and the message of the first VM status whose code has that prefix. For example, with the
// prefix "PowerState/", the status "PowerState/running" yields "running".
func findStatus(vm armcompute.VirtualMachineProperties, prefix string) (code, message string) {
	for _, s := range derefAll(deref(vm.InstanceView).Statuses) {
		if code, ok := strings.CutPrefix(deref(s.Code), prefix); ok {
			return code, deref(s.Message)
		}
	}
	return "", ""
}

func isPoweredOn(power string) bool { return power == "running" || power == "starting" }

// stateOf returns a VM's state ("States and billing status of Azure Virtual Machines"). A VM with an unknown power state is reported as
// running, because reporting it as stopped could get it replaced.
func stateOf(vm armcompute.VirtualMachineProperties) provider.State {
	power, _ := findStatus(vm, "PowerState/")
	failed, _ := findStatus(vm, "ProvisioningState/failed/")
	switch provisioning := deref(vm.ProvisioningState); {
	case provisioning == "Deleting", failed != "" && !isPoweredOn(power):
		return provider.Stopped
	case power == "running":
		return provider.Running
	case power == "starting", provisioning == "Creating":
		return provider.Starting
	case strings.HasPrefix(power, "stop"), strings.HasPrefix(power, "deallocat"):
		return provider.Stopped
	}
	return provider.Running
}

// unusedResources returns a map whose keys are the machines that have an unattached disk or public address, and whose values are the
// names of those disks. The result is cached for sweepEvery, but is reloaded if it contains a machine for which stale returns true.
func (p *Provider) unusedResources(ctx context.Context, stale func(machineID string) bool) (map[string][]string, error) {
	usable := func(known map[string][]string) bool {
		return !slices.ContainsFunc(slices.Collect(maps.Keys(known)), stale)
	}
	return provider.CachedIf(ctx, &p.cache, "unused", sweepEvery, usable, func() (map[string][]string, error) {
		unused := map[string][]string{}
		addresses, err := p.listAddresses(ctx)
		if err != nil {
			return nil, err
		}
		for _, a := range addresses {
			id := p.machineOf(a.Location, a.Tags)
			if id != "" && strings.EqualFold(deref(a.Name), nameOf(id)) && deref(a.Properties).IPConfiguration == nil {
				unused[id] = nil
			}
		}
		disks, err := p.listDisks(ctx)
		for _, d := range disks {
			if id := p.leftoverDiskOwner(d); id != "" {
				unused[id] = append(unused[id], deref(d.Name))
			}
		}
		return unused, err
	})
}

// leftoverDiskOwner returns the ID of the machine whose VM left the disk behind, or "" if the disk is attached, kept or not ours. Azure
// names a VM's disks after the VM, which distinguishes them from a user's copies with the same tags.
func (p *Provider) leftoverDiskOwner(d armcompute.Disk) string {
	id := p.machineOf(d.Location, d.Tags)
	// ManagedBy names the VM that the disk is attached to.
	if id == "" || deref(d.ManagedBy) != "" || !strings.HasPrefix(strings.ToLower(deref(d.Name)), nameOf(id)+"_") {
		return ""
	}
	return id
}
