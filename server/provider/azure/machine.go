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

// maxSerialLog is the most bytes of a console log that are downloaded. Blob storage does not support requests for only the last bytes.
const maxSerialLog = 32 << 20

// vmAPI implements driver.InstanceAPI.
type vmAPI struct{ *Provider }

func (p vmAPI) FindInstances(ctx context.Context, machineID, _ string) ([]driver.Instance[*armcompute.VirtualMachine], error) {
	vm, err := p.readVM(ctx, machineID)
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
	unused, err := p.unusedResources(ctx, func(string) bool { return false })
	if err == nil {
		err = p.deleteDisks(ctx, machineID, unused[machineID])
	}
	if err != nil {
		return provider.Uncertain(err)
	}
	name := nameOf(machineID)
	nic, err := p.interfaces.Get(ctx, p.resourceGroup, name, nil)
	if err = classify("read interface "+name, err); err == nil && p.machineOf(nic.Location, nic.Tags) == machineID {
		poller, beginErr := p.interfaces.BeginDelete(ctx, p.resourceGroup, name, nil)
		err = awaitDeletion(ctx, "interface "+name, poller, beginErr)
	}
	if err != nil && !notFound(err) {
		return provider.Uncertain(err)
	}
	address, err := p.addresses.Get(ctx, p.resourceGroup, name, nil)
	if err = classify("read public address "+name, err); err == nil && p.machineOf(address.Location, address.Tags) == machineID {
		poller, beginErr := p.addresses.BeginDelete(ctx, p.resourceGroup, name, nil)
		err = awaitDeletion(ctx, "public address "+name, poller, beginErr)
	}
	if notFound(err) {
		return nil
	}
	return provider.Uncertain(err)
}

// awaitDeletion waits for the operation that a BeginDelete call started. It returns nil if the resource was already absent, and an
// Unknown error if the resource is in use.
func awaitDeletion[T any](ctx context.Context, what string, poller *runtime.Poller[T], err error) error {
	if _, err = awaitResult(ctx, "delete "+what, poller, err); notFound(err) {
		return nil
	}
	return provider.Uncertain(err)
}

// deleteVM deletes a VM and the disks that were created with it. It does not use forced deletion, so that the guest can flush its
// writes to kept disks, which outlive the VM.
func (p *Provider) deleteVM(ctx context.Context, vm *armcompute.VirtualMachine) error {
	poller, err := p.vms.BeginDelete(ctx, p.resourceGroup, deref(vm.Name), nil)
	if err := awaitDeletion(ctx, "VM "+deref(vm.Name), poller, err); err != nil {
		return err
	}
	storage := deref(deref(vm.Properties).StorageProfile)
	names := []string{deref(deref(storage.OSDisk).Name)}
	for _, d := range derefAll(storage.DataDisks) {
		names = append(names, deref(d.Name))
	}
	return provider.Uncertain(p.deleteDisks(ctx, tag(vm.Tags, provider.TagMachine), names))
}

// deleteDisks deletes each named disk that the machine's VM left behind. It skips disks that are kept, attached or not the machine's.
func (p *Provider) deleteDisks(ctx context.Context, machineID string, names []string) error {
	for _, name := range names {
		if name == "" {
			continue
		}
		got, err := p.disks.Get(ctx, p.resourceGroup, name, nil)
		if err = classify("read disk "+name, err); err == nil && p.leftoverDiskOwner(got.Disk) == machineID {
			poller, beginErr := p.disks.BeginDelete(ctx, p.resourceGroup, name, nil)
			err = awaitDeletion(ctx, "disk "+name, poller, beginErr)
		}
		if err != nil && !notFound(err) {
			return err
		}
	}
	return nil
}

func (p vmAPI) RestartInstance(ctx context.Context, vm *armcompute.VirtualMachine) error {
	_, err := p.vms.BeginRestart(ctx, p.resourceGroup, deref(vm.Name), nil)
	return classify("restart VM "+deref(vm.Name), err)
}

// StartInstance powers a VM on. It waits for the operation, because only its result shows whether Azure has capacity for a deallocated
// VM.
func (p vmAPI) StartInstance(ctx context.Context, vm *armcompute.VirtualMachine) error {
	if power, _ := findStatus(deref(vm.Properties), "PowerState/"); isPoweredOn(power) {
		return nil
	}
	poller, err := p.vms.BeginStart(ctx, p.resourceGroup, deref(vm.Name), nil)
	_, err = awaitResult(ctx, "start VM "+deref(vm.Name), poller, err)
	return err
}

// ReadConsole downloads the serial log of boot diagnostics. Its URL carries a signature, and needs no token.
func (p vmAPI) ReadConsole(ctx context.Context, vm *armcompute.VirtualMachine) (string, error) {
	what := "read the console of VM " + deref(vm.Name)
	options := armcompute.VirtualMachinesClientRetrieveBootDiagnosticsDataOptions{SasURIExpirationTimeInMinutes: new(int32(5))}
	links, err := p.vms.RetrieveBootDiagnosticsData(ctx, p.resourceGroup, deref(vm.Name), &options)
	if err != nil {
		return "", classify(what, err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, deref(links.SerialConsoleLogBlobURI), nil)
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
