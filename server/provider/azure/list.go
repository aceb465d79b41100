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
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v8"

	"github.com/provisionr/provisionr/server/provider"
)

// sweepEvery is how often disks and public addresses are listed, to find those that nothing uses.
const sweepEvery = time.Minute

// List implements provider.Provider.
func (p *Provider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return provider.ListAll(func() ([]provider.Instance, error) {
		all, err := p.instances(ctx)
		if err != nil {
			return nil, err
		}
		nics, err := collect(ctx, "interfaces", p.interfaces.NewListPager(p.group, nil),
			func(r armnetwork.InterfacesClientListResponse) []*armnetwork.Interface { return r.Value })
		if err != nil {
			return nil, err
		}
		for _, nic := range nics {
			id := p.machineOf(nic.Location, nic.Tags)
			switch i, hasVM := all[id]; {
			case id == "" || !strings.EqualFold(val(nic.Name), nameOf(id)):
			case hasVM:
				i.Address = addressOf(nic)
				if i.Public, err = p.publicAddress(ctx, val(val(ipOf(nic).PublicIPAddress).ID)); err != nil {
					return nil, err
				}
				all[id] = i
			default:
				all[id] = leftover(id)
			}
		}
		// What would be listed for its own sake is looked at afresh, because it may have just been deleted.
		unused, err := p.unused(ctx, func(id string) bool { return all[id].MachineID == "" })
		if err != nil {
			return nil, err
		}
		for id := range unused {
			if all[id].MachineID == "" {
				all[id] = leftover(id)
			}
		}
		return slices.SortedFunc(maps.Values(all), func(a, b provider.Instance) int { return strings.Compare(a.MachineID, b.MachineID) }), nil
	})
}

// publicAddress returns the public address with an ID, which may be empty. Addresses are static, so only a new one needs a call.
func (p *Provider) publicAddress(ctx context.Context, id string) (netip.Addr, error) {
	if id = strings.ToLower(id); id == "" {
		return netip.Addr{}, nil
	}
	listed := func(known map[string]netip.Addr) bool { _, ok := known[id]; return ok }
	known, err := provider.CachedIf(ctx, &p.cache, "public", sweepEvery, listed, func() (map[string]netip.Addr, error) {
		addresses, err := p.listAddresses(ctx)
		known := map[string]netip.Addr{id: {}} // It may be in another resource group.
		for _, a := range addresses {
			known[strings.ToLower(val(a.ID))], _ = netip.ParseAddr(val(val(a.Properties).IPAddress))
		}
		return known, err
	})
	return known[id], err
}

func (p *Provider) listAddresses(ctx context.Context) ([]armnetwork.PublicIPAddress, error) {
	return collect(ctx, "public addresses", p.addresses.NewListPager(p.group, nil),
		func(r armnetwork.PublicIPAddressesClientListResponse) []*armnetwork.PublicIPAddress { return r.Value })
}

// leftover stands for a machine that has resources, but no VM.
func leftover(machineID string) provider.Instance {
	return provider.Instance{MachineID: machineID, ProviderID: nameOf(machineID), State: provider.Stopped}
}

// listVMs returns the cluster's VMs, without their status.
func (p *Provider) listVMs(ctx context.Context) ([]armcompute.VirtualMachine, error) {
	all, err := collect(ctx, "VMs", p.vms.NewListPager(p.group, nil),
		func(r armcompute.VirtualMachinesClientListResponse) []*armcompute.VirtualMachine { return r.Value })
	// A user's copy of a VM has its tags, under another name.
	return slices.DeleteFunc(all, func(vm armcompute.VirtualMachine) bool {
		id := p.machineOf(vm.Location, vm.Tags)
		return id == "" || !strings.EqualFold(val(vm.Name), nameOf(id))
	}), err
}

// instances returns the cluster's VMs by machine. Power states are only in a second list, which has no tags and covers all that the
// credentials may read in the subscription (Azure/azure-rest-api-specs#42411).
func (p *Provider) instances(ctx context.Context) (map[string]provider.Instance, error) {
	all := map[string]provider.Instance{}
	vms, err := p.listVMs(ctx)
	if len(vms) == 0 {
		return all, err
	}
	pager := p.vms.NewListAllPager(&armcompute.VirtualMachinesClientListAllOptions{StatusOnly: new("true")})
	statuses, err := collect(ctx, "the states of VMs", pager,
		func(r armcompute.VirtualMachinesClientListAllResponse) []*armcompute.VirtualMachine { return r.Value })
	views := map[string]*armcompute.VirtualMachineInstanceView{}
	for _, vm := range statuses {
		views[strings.ToLower(val(vm.ID))] = val(vm.Properties).InstanceView
	}
	for _, vm := range vms {
		id, properties := tag(vm.Tags, provider.TagMachine), val(vm.Properties)
		properties.InstanceView = views[strings.ToLower(val(vm.ID))]
		all[id] = provider.Instance{MachineID: id, ProviderID: nameOf(id), State: stateOf(properties)}
	}
	return all, err
}

// status returns the rest of the code of a VM's status that has the prefix, and its message.
func status(vm armcompute.VirtualMachineProperties, prefix string) (code, message string) {
	for _, s := range vals(val(vm.InstanceView).Statuses) {
		if code, ok := strings.CutPrefix(val(s.Code), prefix); ok {
			return code, val(s.Message)
		}
	}
	return "", ""
}

func powered(power string) bool { return power == "running" || power == "starting" }

// stateOf returns a VM's state ("States and billing status of Azure Virtual Machines"). One whose power is unknown counts as running,
// because a stopped machine may be replaced.
func stateOf(vm armcompute.VirtualMachineProperties) provider.State {
	power, _ := status(vm, "PowerState/")
	failed, _ := status(vm, "ProvisioningState/failed/")
	switch provisioning := val(vm.ProvisioningState); {
	case provisioning == "Deleting", failed != "" && !powered(power):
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

// unused returns the machines that have a disk or a public address that nothing uses, with the names of those disks. The result may be
// a minute old, unless it has a machine for which stale is true.
func (p *Provider) unused(ctx context.Context, stale func(machineID string) bool) (map[string][]string, error) {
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
			if id != "" && strings.EqualFold(val(a.Name), nameOf(id)) && val(a.Properties).IPConfiguration == nil {
				unused[id] = nil
			}
		}
		disks, err := p.listDisks(ctx)
		for _, d := range disks {
			if id := p.spentBy(d); id != "" {
				unused[id] = append(unused[id], val(d.Name))
			}
		}
		return unused, err
	})
}

// spentBy returns the machine whose VM left a disk behind that is not kept, or "". Azure names such a disk after the VM, which tells it
// from a user's copy with the same tags.
func (p *Provider) spentBy(d armcompute.Disk) string {
	id := p.machineOf(d.Location, d.Tags)
	if id == "" || val(d.ManagedBy) != "" || !strings.HasPrefix(strings.ToLower(val(d.Name)), nameOf(id)+"_") {
		return ""
	}
	return id
}
