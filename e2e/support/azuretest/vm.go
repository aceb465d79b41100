package azuretest

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"
	"golang.org/x/crypto/ssh"
)

const (
	// Reserved is how long a network interface stays reserved for a VM whose creation failed. During that time it cannot be deleted or
	// given to another VM.
	Reserved = 180 * time.Second
	// Signature is the secret in the URL of a serial log.
	Signature = "c2lnbmF0dXJl"
)

// VM is a virtual machine of the fake: the request that created it, and the fields that Azure fills in.
type VM struct {
	armcompute.VirtualMachine
	// State is its provisioningState, and Power its power state, which is "" unless it was allocated.
	State, Power string
	Restarts     int
	// failure is set from the start if there is no capacity.
	failure *apiError
	// imageTraits describes its image. It is zero for an image that a test added with Server.Add.
	imageTraits image
	generalized bool
	starts      int
	// health is the state that the guest last reported. evictedAt is the time of the announced spot eviction, if any.
	health    string
	evictedAt time.Time
}

type reservation struct {
	vm    string
	until time.Time
}

// responseBody returns the VM as the API describes it, which never includes the custom data.
func (vm VM) responseBody(withStatus bool) armcompute.VirtualMachine {
	if vm.Properties == nil {
		return vm.VirtualMachine
	}
	properties, profile := *vm.Properties, deref(vm.Properties.OSProfile)
	profile.CustomData = nil
	properties.OSProfile, properties.ProvisioningState = &profile, &vm.State
	if withStatus {
		statuses := []*armcompute.InstanceViewStatus{{Code: new("ProvisioningState/" + strings.ToLower(vm.State))}}
		if vm.State == "Failed" {
			statuses[0] = &armcompute.InstanceViewStatus{Code: new("ProvisioningState/failed/" + vm.failure.Code), Message: &vm.failure.Message}
		}
		if vm.Power != "" {
			statuses = append(statuses, &armcompute.InstanceViewStatus{Code: new("PowerState/" + vm.Power)})
		}
		properties.InstanceView = &armcompute.VirtualMachineInstanceView{
			Statuses: statuses, HyperVGeneration: new(armcompute.HyperVGenerationType(cmp.Or(vm.imageTraits.generation, "V1"))),
		}
	}
	vm.Properties = &properties
	return vm.VirtualMachine
}

func (c *call) listVMs(expand, statusOnly bool) (list armcompute.VirtualMachineListResult, err error) {
	if expand {
		return list, errors.New("$expand is allowed only for the VMs of a scale set")
	}
	var vms []*VM
	vms, list.NextLink = c.vms.page(c)
	list.Value = []*armcompute.VirtualMachine{}
	for _, vm := range vms {
		model := vm.responseBody(statusOnly)
		if statusOnly {
			model = armcompute.VirtualMachine{
				ID: new(strings.Replace(*vm.ID, strings.ToUpper(Group), Group, 1)), Name: vm.Name, Location: vm.Location,
				Properties: &armcompute.VirtualMachineProperties{InstanceView: model.Properties.InstanceView},
			}
		}
		list.Value = append(list.Value, &model)
	}
	return list, nil
}

// checkResource validates the name, location and tags, whose rules are the same for every type of resource.
func checkResource(name string, location *string, tags map[string]*string) error {
	if deref(location) != Region || len(name) > 80 || len(tags) > 50 {
		return fmt.Errorf("location %q, %d tags, or too long a name", deref(location), len(tags))
	}
	seen := map[string]bool{}
	for key := range tags {
		if strings.ContainsAny(key, `<>%&\?/`) || seen[strings.ToLower(key)] {
			return fmt.Errorf("tag %q", key)
		}
		seen[strings.ToLower(key)] = true
	}
	return nil
}

// checkOSProfile requires an administrator with one SSH key and no password, and custom data within the size limit.
func checkOSProfile(p armcompute.VirtualMachineProperties) error {
	os := deref(p.OSProfile)
	keys := deref(deref(os.LinuxConfiguration).SSH).PublicKeys
	data, err := base64.StdEncoding.DecodeString(deref(os.CustomData))
	switch {
	case err != nil || len(data) > 65535:
		return errors.New("customData is not base64 of at most 65535 bytes")
	case p.UserData != nil || os.AdminPassword != nil:
		return errors.New("userData and a password would be open to others")
	case deref(os.ComputerName) == "" || deref(os.AdminUsername) == "" || len(keys) != 1:
		return errors.New("computerName, adminUsername and a key are required")
	case deref(keys[0].Path) != "/home/"+*os.AdminUsername+"/.ssh/authorized_keys":
		return errors.New("the key's path is not the administrator's")
	}
	_, _, _, _, err = ssh.ParseAuthorizedKey([]byte(deref(keys[0].KeyData)))
	return err
}

// checkBoot returns an error if a VM of size s cannot boot the requested image. It accepts any image that a test added with Server.Add.
func (c *call) checkBoot(vm armcompute.VirtualMachine, s vmSize) error {
	storage := deref(vm.Properties.StorageProfile)
	ref := deref(storage.ImageReference)
	if c.readOnly[strings.ToLower(deref(ref.ID))] != nil {
		return nil
	}
	i, plan, ok := c.findImage(ref)
	controller := cmp.Or(string(deref(storage.DiskControllerType)), "SCSI")
	switch gib := deref(storage.OSDisk).DiskSizeGB; {
	case !ok && ref.ID != nil:
		return newAPIError(http.StatusNotFound, "NotFound", "The Image '%s' cannot be found in '%s' region.", *ref.ID, Region)
	case !ok:
		return newAPIError(http.StatusNotFound, "PlatformImageNotFound", "The platform image is not available.")
	case i.architecture != s.architecture || !strings.Contains(s.generations, i.generation):
		return errors.New("the size cannot boot the image's architecture or generation")
	case !strings.Contains(cmp.Or(i.controllers, "SCSI"), controller) || !strings.Contains(cmp.Or(s.controllers, "SCSI"), controller):
		return fmt.Errorf("the size or the image does not support %s", controller)
	case gib != nil && *gib < i.gib:
		return errors.New("the root disk is smaller than the image")
	case i.needsPlan != (vm.Plan != nil), i.needsPlan && deref(vm.Plan.Name) != plan:
		return errors.New("the plan is not the image's")
	case i.needsPlan && !c.termsAccepted:
		return newAPIError(http.StatusBadRequest, "MarketplacePurchaseEligibilityFailed", "The legal terms have not been accepted.")
	}
	return nil
}

// checkVM returns the error of a request that can never succeed.
func (c *call) checkVM(name string, vm armcompute.VirtualMachine) error {
	p := deref(vm.Properties)
	s, ok := sizes[string(deref(deref(p.HardwareProfile).VMSize))]
	spot := deref(p.Priority) == armcompute.VirtualMachinePriorityTypesSpot
	switch {
	case !ok || deref(p.StorageProfile).OSDisk == nil || len(deref(p.NetworkProfile).NetworkInterfaces) != 1 || len(vm.Zones) != 1:
		return errors.New("a known size, a root disk, one interface and one zone are required")
	case !slices.Contains([]string{"1", "2", "3"}, *vm.Zones[0]) || strings.Contains(s.restrictedZones, *vm.Zones[0]):
		return errors.New("the size is not offered in the zone")
	case spot != (p.EvictionPolicy != nil) || spot != (p.BillingProfile != nil):
		return errors.New("evictionPolicy and billingProfile belong to spot VMs")
	case len(p.StorageProfile.DataDisks) > 2*s.cpus:
		return errors.New("too many data disks")
	}
	linked := []string{"Microsoft.Network/networkInterfaces/join/action"}
	if p.ProximityPlacementGroup != nil {
		linked = append(linked, "Microsoft.Compute/proximityPlacementGroups/write")
	}
	if vm.Identity != nil {
		linked = append(linked, "Microsoft.ManagedIdentity/userAssignedIdentities/assign/action")
	}
	return cmp.Or(c.checkPermissions("LinkedAuthorizationFailed", linked...), checkResource(name, vm.Location, vm.Tags),
		checkOSProfile(p), c.checkBoot(vm, s))
}

// reserveInterface reserves the network interface with the given ID for a VM, and returns the interface.
func (c *call) reserveInterface(id, vm string) (*armnetwork.Interface, error) {
	nic, existing := c.interfaces.find(id), c.reserved[nameFromID(id)]
	switch {
	case nic == nil:
		return nil, newAPIError(http.StatusNotFound, "NotFound", "Resource %s not found.", id)
	case nic.Properties.VirtualMachine != nil:
		return nil, newAPIError(http.StatusBadRequest, "NicInUse", "Interface %s is used by another VM.", id)
	case existing.vm != vm && time.Now().Before(existing.until):
		return nil, interfaceReservedError(existing.vm)
	}
	c.reserved[nameFromID(id)] = reservation{vm, time.Now().Add(Reserved)}
	return nic, nil
}

func interfaceReservedError(vm string) error {
	return newAPIError(http.StatusBadRequest, "NicReservedForAnotherVm", "The interface is reserved for VM %s for 180 seconds.", vm)
}

func (c *call) createVM(name string, request armcompute.VirtualMachine, ifNoneMatch string) (none armcompute.VirtualMachine, _ error) {
	switch err := c.checkVM(name, request); {
	case err != nil:
		return none, err
	case ifNoneMatch != "*":
		return none, errors.New("without If-None-Match, the request could change an existing VM")
	case c.vms.find(name) != nil:
		return none, newAPIError(http.StatusPreconditionFailed, "PreconditionFailed", "VM %s exists.", name)
	}
	nic, err := c.reserveInterface(deref(request.Properties.NetworkProfile.NetworkInterfaces[0].ID), name)
	if err != nil {
		return none, err
	}
	used, allocated := c.vmUsage(), 0
	for quota, more := range quotaUsedBy(request) {
		if int64(used[quota]+more) > c.quotaLimit(quota) {
			return none, newAPIError(http.StatusConflict, "OperationNotAllowed", "This would exceed the approved %s quota.", quota)
		}
	}
	for _, other := range c.vms.rows {
		if other.failure == nil {
			allocated++
		}
	}
	vm := &VM{VirtualMachine: request, State: "Creating"}
	vm.Name, vm.ID = &name, idOf("Microsoft.Compute/virtualMachines", name)
	vm.imageTraits, _, _ = c.findImage(deref(request.Properties.StorageProfile.ImageReference))
	switch atOnce, soldOut := c.soldOut[*request.Zones[0]]; {
	case atOnce:
		return none, newAPIError(http.StatusConflict, "SkuNotAvailable", "The size is currently not available in the zone.")
	case soldOut, c.capacity >= 0 && allocated >= c.capacity:
		vm.failure = newAPIError(http.StatusOK, "ZonalAllocationFailed", "There is not enough capacity for the size in this zone.")
	default:
		vm.Power = "starting"
		c.allocations[name]++
		delete(c.reserved, *nic.Name)
	}
	c.createDisks(vm)
	nic.Properties.VirtualMachine = &armnetwork.SubResource{ID: vm.ID}
	c.vms.put(name, vm, time.Now())
	c.beginOperation(func() *apiError {
		switch {
		case vm.State != "Creating":
			return newAPIError(http.StatusOK, "OperationPreempted", "A later operation has preempted this one.")
		case vm.failure != nil:
			vm.State = "Failed"
		case c.config.Boots:
			vm.Power = "running"
		default:
			vm.State, vm.Power = "Succeeded", "running"
		}
		return vm.failure
	})
	return vm.responseBody(false), nil
}

// createDisks creates the disks of a new VM, which inherit its tags.
func (c *call) createDisks(vm *VM) {
	create := func(role string, gib *int32, managed *armcompute.ManagedDiskParameters) *string {
		c.serial++
		name := fmt.Sprintf("%s_%s_%032x", *vm.Name, role, c.serial)
		c.disks.put(name, &armcompute.Disk{
			Name: &name, ID: idOf("Microsoft.Compute/disks", name), Location: vm.Location, Zones: vm.Zones, Tags: maps.Clone(vm.Tags),
			ManagedBy: vm.ID, Properties: &armcompute.DiskProperties{DiskSizeGB: cmp.Or(gib, new(int32(30)))},
			SKU: &armcompute.DiskSKU{Name: (*armcompute.DiskStorageAccountTypes)(deref(managed).StorageAccountType)},
		}, time.Now())
		return &name
	}
	storage := vm.Properties.StorageProfile
	storage.OSDisk.Name = create("OsDisk_1", storage.OSDisk.DiskSizeGB, storage.OSDisk.ManagedDisk)
	for i, d := range storage.DataDisks {
		d.Name = create(fmt.Sprint("disk", i+2), d.DiskSizeGB, d.ManagedDisk)
	}
}

func (c *call) deleteVM(name string) {
	vm := c.vms.find(name)
	if vm != nil {
		vm.State = "Deleting"
	}
	c.finishLater(func() {
		if vm != nil && c.vms.find(name) == vm {
			c.removeVM(vm)
		}
	})
}

// removeVM deletes a VM and detaches its disks and network interface. It also deletes those whose delete option says so, unless the VM
// has failed.
func (s *Server) removeVM(vm *VM) {
	s.vms.remove(*vm.Name)
	release := func(name *string, option *armcompute.DiskDeleteOptionTypes) {
		s.disks.find(*name).ManagedBy = nil
		if deref(option) == armcompute.DiskDeleteOptionTypesDelete && vm.failure == nil {
			s.disks.remove(*name)
		}
	}
	storage, ref := vm.Properties.StorageProfile, vm.Properties.NetworkProfile.NetworkInterfaces[0]
	release(storage.OSDisk.Name, storage.OSDisk.DeleteOption)
	for _, d := range storage.DataDisks {
		release(d.Name, d.DeleteOption)
	}
	nic := s.interfaces.find(*ref.ID)
	nic.Properties.VirtualMachine = nil
	if deref(deref(ref.Properties).DeleteOption) == armcompute.DeleteOptionsDelete && vm.failure == nil {
		address := deref(ipConfigOf(nic).PublicIPAddress)
		s.removeInterface(nic)
		if deref(deref(address.Properties).DeleteOption) == armnetwork.DeleteOptionsDelete {
			s.addresses.remove(*address.ID)
		}
	}
}

// runningVM returns the named VM, and an error unless it is running with no operation in progress.
func (c *call) runningVM(name string) (*VM, error) {
	vm, err := c.vms.get(name)
	if err == nil && (vm.State != "Succeeded" || vm.Power != "running") {
		err = newAPIError(http.StatusConflict, "OperationNotAllowed", "VM %s is not running, or another operation is in progress.", name)
	}
	return c.vms.find(name), err
}

func (c *call) restartVM(name string) error {
	vm, err := c.runningVM(name)
	if err == nil {
		vm.Restarts++
		c.finishLater(func() {})
	}
	return err
}

// startVM powers a VM on. If the VM is deallocated and there is no spare capacity, the asynchronous operation fails.
func (c *call) startVM(name string) error {
	if _, err := c.vms.get(name); err != nil {
		return err
	}
	vm := c.vms.find(name)
	if vm.generalized || vm.State == "Deleting" {
		return newAPIError(http.StatusConflict, "OperationNotAllowed", "Operation 'start' is not allowed on this VM.")
	}
	if vm.Power == "deallocated" && c.capacity >= 0 && len(c.vms.rows) >= c.capacity {
		c.beginOperation(func() *apiError {
			vm.State, vm.failure = "Failed", newAPIError(http.StatusOK, "ZonalAllocationFailed", "There is not enough capacity in this zone.")
			return vm.failure
		})
		return nil
	}
	if vm.Power != "running" {
		vm.starts++
	}
	vm.Power = "starting"
	c.finishLater(func() { vm.State, vm.Power, vm.failure = "Succeeded", "running", nil })
	return nil
}

// serveSerialLog serves a VM's console output as Azure's blob storage does, padded with zeros to a 512-byte page.
func (c *call) serveSerialLog(name string) error {
	vm, err := c.vms.get(name)
	if c.r.Header.Get("Authorization") != "" || c.r.URL.Query().Get("sig") != Signature {
		return errors.New("blob storage takes the signature, and must not get the token")
	}
	if err == nil {
		log := *vm.Properties.OSProfile.ComputerName + " login: "
		_, _ = c.w.Write([]byte(log + strings.Repeat("\x00", 512-len(log)))) // the client may have left
	}
	return err
}
