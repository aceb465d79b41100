package azure

import (
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// maxSerialLog bounds how much of a console is downloaded, in bytes. Blob storage cannot be asked for only the end.
const maxSerialLog = 32 << 20

// vmAPI implements driver.InstanceAPI.
type vmAPI struct{ *Provider }

func (p vmAPI) FindInstances(ctx context.Context, machineID, _ string) ([]driver.Instance[*armcompute.VirtualMachine], error) {
	vm, err := p.vm(ctx, machineID)
	if vm == nil {
		return nil, provider.Uncertain(err)
	}
	return []driver.Instance[*armcompute.VirtualMachine]{{ID: nameOf(machineID), Raw: vm}}, nil
}

func (p vmAPI) DeleteInstance(ctx context.Context, vm *armcompute.VirtualMachine, _ bool) error {
	return p.deleteVM(ctx, vm)
}

// DeleteLeftovers deletes the disks, interface and address, which Azure does not delete with a VM whose creation failed.
func (p vmAPI) DeleteLeftovers(ctx context.Context, machineID string) error {
	unused, err := p.unused(ctx, func(string) bool { return false })
	if err == nil {
		err = p.deleteDisks(ctx, machineID, unused[machineID])
	}
	if err != nil {
		return provider.Uncertain(err)
	}
	name := nameOf(machineID)
	nic, err := p.interfaces.Get(ctx, p.group, name, nil)
	if err = classify("read interface "+name, err); err == nil && p.machineOf(nic.Location, nic.Tags) == machineID {
		poller, failed := p.interfaces.BeginDelete(ctx, p.group, name, nil)
		err = deleted(ctx, "interface "+name, poller, failed)
	}
	if err != nil && !notFound(err) {
		return provider.Uncertain(err)
	}
	address, err := p.addresses.Get(ctx, p.group, name, nil)
	if err = classify("read public address "+name, err); err == nil && p.machineOf(address.Location, address.Tags) == machineID {
		poller, failed := p.addresses.BeginDelete(ctx, p.group, name, nil)
		err = deleted(ctx, "public address "+name, poller, failed)
	}
	if notFound(err) {
		return nil
	}
	return provider.Uncertain(err)
}

// deleted waits for a deletion. What is absent counts as deleted, and what is in use as Unknown.
func deleted[T any](ctx context.Context, what string, poller *runtime.Poller[T], err error) error {
	if _, err = finish(ctx, "delete "+what, poller, err); notFound(err) {
		return nil
	}
	return provider.Uncertain(err)
}

// deleteVM deletes a VM and the disks that were created with it. It does not force that, so the guest can write out its kept disks.
func (p *Provider) deleteVM(ctx context.Context, vm *armcompute.VirtualMachine) error {
	poller, err := p.vms.BeginDelete(ctx, p.group, val(vm.Name), nil)
	if err := deleted(ctx, "VM "+val(vm.Name), poller, err); err != nil {
		return err
	}
	storage := val(val(vm.Properties).StorageProfile)
	names := []string{val(val(storage.OSDisk).Name)}
	for _, d := range vals(storage.DataDisks) {
		names = append(names, val(d.Name))
	}
	return provider.Uncertain(p.deleteDisks(ctx, tag(vm.Tags, provider.TagMachine), names))
}

// deleteDisks deletes those of the named disks that a machine's VM left behind and that are not kept.
func (p *Provider) deleteDisks(ctx context.Context, machineID string, names []string) error {
	for _, name := range names {
		if name == "" {
			continue
		}
		got, err := p.disks.Get(ctx, p.group, name, nil)
		if err = classify("read disk "+name, err); err == nil && p.spentBy(got.Disk) == machineID {
			poller, failed := p.disks.BeginDelete(ctx, p.group, name, nil)
			err = deleted(ctx, "disk "+name, poller, failed)
		}
		if err != nil && !notFound(err) {
			return err
		}
	}
	return nil
}

func (p vmAPI) RestartInstance(ctx context.Context, vm *armcompute.VirtualMachine) error {
	_, err := p.vms.BeginRestart(ctx, p.group, val(vm.Name), nil)
	return classify("restart VM "+val(vm.Name), err)
}

// StartInstance waits for the operation, because only that tells whether Azure has room for a deallocated VM.
func (p vmAPI) StartInstance(ctx context.Context, vm *armcompute.VirtualMachine) error {
	if power, _ := status(val(vm.Properties), "PowerState/"); powered(power) {
		return nil
	}
	poller, err := p.vms.BeginStart(ctx, p.group, val(vm.Name), nil)
	_, err = finish(ctx, "start VM "+val(vm.Name), poller, err)
	return err
}

// ReadConsole downloads the serial log of boot diagnostics. Its URL carries a signature, and needs no token.
func (p vmAPI) ReadConsole(ctx context.Context, vm *armcompute.VirtualMachine) (string, error) {
	what := "read the console of VM " + val(vm.Name)
	options := armcompute.VirtualMachinesClientRetrieveBootDiagnosticsDataOptions{SasURIExpirationTimeInMinutes: new(int32(5))}
	links, err := p.vms.RetrieveBootDiagnosticsData(ctx, p.group, val(vm.Name), &options)
	if err != nil {
		return "", classify(what, err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, val(links.SerialConsoleLogBlobURI), nil)
	if err != nil {
		return "", classify(what, err)
	}
	response, err := p.http.Do(request)
	if err != nil {
		return "", classify(what, err)
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return "", nil // The machine has written nothing yet.
	default:
		return "", provider.Errorf(provider.Unknown, "azure: cannot %s: blob storage answered with status %d", what, response.StatusCode)
	}
	log, err := io.ReadAll(io.LimitReader(response.Body, maxSerialLog))
	// The blob is padded to whole pages.
	return strings.TrimRight(string(log), "\x00"), classify(what, err)
}
