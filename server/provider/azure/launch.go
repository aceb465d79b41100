package azure

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"strconv"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v8"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Launch implements provider.Provider. It returns when Azure has provisioned the VM, because it may find no capacity until then.
func (p *Provider) Launch(ctx context.Context, launch provider.LaunchRequest) (provider.Instance, error) {
	if err := launch.Check(userDataLimit); err != nil {
		return provider.Instance{}, invalid("%w", err)
	}
	r := launch.Request
	vm, err := p.adopt(ctx, r)
	if err != nil {
		return provider.Instance{}, err
	}
	disks, err := diskAPI{p}.slotDisks(ctx, r)
	if err != nil && vm != nil {
		err = provider.Uncertain(err)
	}
	if err == nil && vm == nil {
		vm, err = p.create(ctx, launch)
	}
	if err != nil {
		return provider.Instance{}, err
	}
	if err := p.attachKept(ctx, r, vm, disks); err != nil {
		return provider.Instance{}, provider.Uncertain(err)
	}
	nic, err := p.interfaces.Get(ctx, p.group, nameOf(r.GetMachineId()), nil)
	if err != nil {
		return provider.Instance{}, provider.Uncertain(classify("read the interface of machine "+r.GetMachineId(), err))
	}
	return provider.Instance{
		MachineID: r.GetMachineId(), ProviderID: nameOf(r.GetMachineId()), Address: addressOf(nic.Interface),
		State: stateOf(val(vm.Properties)),
	}, nil
}

// vm returns a machine's VM with its status, or nil if it has none.
func (p *Provider) vm(ctx context.Context, machineID string) (*armcompute.VirtualMachine, error) {
	options := armcompute.VirtualMachinesClientGetOptions{Expand: new(armcompute.InstanceViewTypesInstanceView)}
	got, err := p.vms.Get(ctx, p.group, nameOf(machineID), &options)
	switch err = classify("read the VM of machine "+machineID, err); {
	case notFound(err):
		return nil, nil
	case err != nil:
		return nil, err
	case got.ID == nil:
		return nil, provider.Errorf(provider.Unknown, "azure: cannot read the VM of machine %s: the answer is empty", machineID)
	case p.machineOf(got.Location, got.Tags) != machineID:
		return nil, nil
	}
	return &got.VirtualMachine, nil
}

// settled is vm, once Azure is no longer changing it.
func (p *Provider) settled(ctx context.Context, machineID string) (vm *armcompute.VirtualMachine, err error) {
	err = provider.Await(ctx, firstPoll, slowestPoll, func() (bool, error) {
		vm, err = p.vm(ctx, machineID)
		state := val(val(val(vm).Properties).ProvisioningState)
		return vm == nil || state == "Succeeded" || state == "Failed", err
	})
	return vm, provider.Uncertain(err)
}

// attemptOf returns the attempt that created a VM, or 0.
func attemptOf(vm *armcompute.VirtualMachine) uint32 {
	n, _ := strconv.ParseUint(tag(vm.Tags, tagAttempt), 10, 32)
	return uint32(n)
}

// failure returns why a VM never started, or nil. One that runs counts as started although Azure may call it failed, as it does if the
// guest does not report back.
func failure(vm *armcompute.VirtualMachine) error {
	properties := val(vm.Properties)
	if power, _ := status(properties, "PowerState/"); val(properties.ProvisioningState) != "Failed" || powered(power) {
		return nil
	}
	code, message := status(properties, "ProvisioningState/failed/")
	return refusal("create VM "+val(vm.Name), http.StatusOK, cmp.Or(code, "Failed"), message)
}

// adopt returns the VM that an earlier call for this attempt created, or nil. It deletes one that cannot become the machine: one that
// failed, and one with the token of an earlier attempt.
func (p *Provider) adopt(ctx context.Context, r *provisionrv1.LaunchRequest) (*armcompute.VirtualMachine, error) {
	for waited := false; ; waited = true {
		vm, err := p.settled(ctx, r.GetMachineId())
		switch {
		case err != nil || vm == nil:
			return nil, err
		case attemptOf(vm) > r.GetAttempt():
			return nil, provider.Errorf(provider.Unknown, "azure: a later attempt has launched machine %s", r.GetMachineId())
		case attemptOf(vm) == r.GetAttempt() && failure(vm) == nil:
			return vm, nil
		case waited && attemptOf(vm) == r.GetAttempt():
			return nil, cmp.Or(p.deleteVM(ctx, vm), failure(vm))
		case waited:
			return nil, p.deleteVM(ctx, vm)
		}
		// Its creator's deletion may be on its way, and must not meet the next VM of this name.
		if err := provider.Sleep(ctx, settleWindow); err != nil {
			return nil, classify("delete the failed VM of machine "+r.GetMachineId(), err)
		}
	}
}

// create returns a new VM. An error that is not Unknown comes only when there is none.
func (p *Provider) create(ctx context.Context, launch provider.LaunchRequest) (*armcompute.VirtualMachine, error) {
	r, what := launch.Request, "create VM "+nameOf(launch.Request.GetMachineId())
	interfaceID, err := p.ensureInterface(ctx, r)
	if err != nil {
		return nil, err
	}
	createOnly := armcompute.VirtualMachinesClientBeginCreateOrUpdateOptions{IfNoneMatch: new("*")}
	poller, err := p.vms.BeginCreateOrUpdate(ctx, p.group, nameOf(r.GetMachineId()), p.vmRequest(launch, interfaceID), &createOnly)
	accepted, raced := err == nil, statusOf(err) == http.StatusPreconditionFailed || statusOf(err) == http.StatusConflict
	_, err = finish(ctx, what, poller, err)
	kind := provider.KindOf(err)
	switch {
	case kind == provider.RateLimited, kind == provider.Unauthorized, kind == provider.Unknown && !accepted && !raced:
		return nil, err
	case !accepted:
		// Another call may have come first.
		if vm, failed := p.adopt(ctx, r); vm != nil || failed != nil {
			return vm, failed
		}
		if notFound(err) && strings.Contains(strings.ToLower(err.Error()), strings.ToLower(imageType)) {
			return nil, provider.InvalidIfMissing(err)
		}
		return nil, provider.Reclassify(err, provider.Unknown, provider.NotFound)
	}
	vm, unsettled := p.settled(ctx, r.GetMachineId())
	switch {
	case unsettled != nil:
		return nil, unsettled
	case vm == nil && err != nil:
		return nil, provider.Reclassify(err, provider.Unknown, provider.NotFound)
	case vm == nil || attemptOf(vm) != r.GetAttempt():
		return nil, provider.Errorf(provider.Unknown, "azure: cannot %s: it was deleted meanwhile", what)
	case failure(vm) != nil:
		return nil, cmp.Or(p.deleteVM(ctx, vm), failure(vm))
	}
	return vm, nil
}

// ensureInterface returns the ID of a machine's interface. One that an earlier attempt left is taken over.
func (p *Provider) ensureInterface(ctx context.Context, r *provisionrv1.LaunchRequest) (string, error) {
	name := nameOf(r.GetMachineId())
	old, err := p.interfaces.Get(ctx, p.group, name, nil)
	if err := p.claim("interface "+name, r.GetMachineId(), old.Location, old.Tags, err); err != nil {
		return "", err
	}
	var addressID *string
	if r.GetPlacement().GetPublicAddress() {
		if addressID, err = p.ensureAddress(ctx, r); err != nil {
			return "", err
		}
	}
	wanted := p.interfaceRequest(r, addressID)
	if val(val(old.Properties).ProvisioningState) == armnetwork.ProvisioningStateSucceeded && wiring(old.Interface) == wiring(wanted) {
		return val(old.ID), nil
	}
	poller, err := p.interfaces.BeginCreateOrUpdate(ctx, p.group, name, wanted, nil)
	made, err := finish(ctx, "create interface "+name, poller, err)
	return val(made.ID), err
}

func (p *Provider) ensureAddress(ctx context.Context, r *provisionrv1.LaunchRequest) (*string, error) {
	name := nameOf(r.GetMachineId())
	old, err := p.addresses.Get(ctx, p.group, name, nil)
	err = p.claim("public address "+name, r.GetMachineId(), old.Location, old.Tags, err)
	if err != nil || val(val(old.Properties).ProvisioningState) == armnetwork.ProvisioningStateSucceeded {
		return old.ID, err
	}
	poller, err := p.addresses.BeginCreateOrUpdate(ctx, p.group, name, p.addressRequest(r), nil)
	made, err := finish(ctx, "create public address "+name, poller, err)
	return made.ID, err
}

// claim judges the result of reading a name: it returns nil if the name is free or the machine's. An empty machine ID stands for the
// cluster.
func (p *Provider) claim(what, machineID string, location *string, tags map[string]*string, err error) error {
	switch err = classify("read "+what, err); {
	case notFound(err):
		return nil
	case err == nil && (!p.owns(location, tags) || tag(tags, provider.TagMachine) != machineID):
		return invalid("%s exists without this cluster's tags: delete it, or restore them", what)
	}
	return err
}

// ipOf returns an interface's first IP configuration.
func ipOf(nic armnetwork.Interface) (ip armnetwork.InterfaceIPConfigurationPropertiesFormat) {
	if all := vals(val(nic.Properties).IPConfigurations); len(all) > 0 {
		return val(all[0].Properties)
	}
	return ip
}

// wiring returns what may differ between the interfaces of two attempts.
func wiring(nic armnetwork.Interface) string {
	return strings.ToLower(val(val(ipOf(nic).Subnet).ID) + " " + val(val(val(nic.Properties).NetworkSecurityGroup).ID))
}

func addressOf(nic armnetwork.Interface) netip.Addr {
	address, _ := netip.ParseAddr(val(ipOf(nic).PrivateIPAddress)) // the zero Addr while it has none
	return address
}
