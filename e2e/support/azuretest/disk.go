package azuretest

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
)

// putDisk creates an empty managed disk. The disk exists at once, but the client still gets an asynchronous operation to poll.
func (c *call) putDisk(name string, d *armcompute.Disk) error {
	p := deref(d.Properties)
	zoneRedundant := strings.HasSuffix(string(deref(deref(d.SKU).Name)), "_ZRS")
	createsEmpty := deref(deref(p.CreationData).CreateOption) == armcompute.DiskCreateOptionEmpty
	zonesValid := zoneRedundant == (d.Zones == nil)
	switch err := checkResource(name, d.Location, d.Tags); {
	case err != nil:
		return err
	case !createsEmpty || deref(p.DiskSizeGB) < 1 || !zonesValid:
		return errors.New("a disk needs a size, and a zone unless it is redundant")
	case c.disks.find(name) != nil:
		return newAPIError(http.StatusConflict, "PropertyChangeNotAllowed", "Disk %s exists.", name)
	}
	d.Name, d.ID = &name, idOf("Microsoft.Compute/disks", name)
	c.disks.put(name, d, time.Now())
	c.finishLater(func() {})
	return nil
}

// largeDisk is a size in GiB. A standard or premium disk must be detached to grow past it.
const largeDisk = 4096

func (c *call) updateDisk(name string, update armcompute.DiskUpdate) error {
	old, err := c.disks.get(name)
	gib := deref(update.Properties).DiskSizeGB
	switch {
	case err != nil:
		return err
	case gib != nil && *gib < *old.Properties.DiskSizeGB:
		return errors.New("a disk can be resized only upwards")
	case deref(gib) > largeDisk && *old.Properties.DiskSizeGB <= largeDisk && old.ManagedBy != nil:
		return newAPIError(http.StatusConflict, "InvalidResizeForLargeDisks", "Disk %s cannot grow beyond %d GiB while it is attached.", name,
			largeDisk)
	}
	d := c.disks.find(name)
	c.finishLater(func() {
		d.Properties.DiskSizeGB = cmp.Or(gib, d.Properties.DiskSizeGB)
		if update.Tags != nil {
			d.Tags = update.Tags
		}
	})
	return nil
}

func (c *call) deleteDisk(name string) error {
	if deref(c.disks.find(name)).ManagedBy != nil {
		return newAPIError(http.StatusConflict, "OperationNotAllowed", "Disk %s is attached to a VM.", name)
	}
	c.disks.remove(name)
	c.finishLater(func() {})
	return nil
}

func (c *call) attachDisks(name string, request armcompute.AttachDetachDataDisksRequest) error {
	vm, err := c.runningVM(name)
	if err := cmp.Or(err, c.checkPermissions("LinkedAuthorizationFailed", "Microsoft.Compute/disks/write")); err != nil {
		return err
	}
	storage := vm.Properties.StorageProfile
	for _, a := range request.DataDisksToAttach {
		d, err := c.disks.get(deref(a.DiskID))
		switch {
		case err != nil:
			return err
		case d.ManagedBy != nil:
			return newAPIError(http.StatusConflict, "ConflictingUserInput", "Disk %s is attached to %s.", *d.Name, *d.ManagedBy)
		case d.Zones != nil && *d.Zones[0] != *vm.Zones[0]:
			return errors.New("the disk is in another zone")
		case strings.HasPrefix(string(*d.SKU.Name), "Premium") && !supportsPremiumDisks(string(*vm.Properties.HardwareProfile.VMSize)):
			return errors.New("the size cannot use premium disks")
		case a.Lun == nil || slices.ContainsFunc(storage.DataDisks, func(other *armcompute.DataDisk) bool { return *other.Lun == *a.Lun }):
			return errors.New("the LUN is missing or in use")
		}
		c.disks.find(*d.Name).ManagedBy = vm.ID
		storage.DataDisks = append(storage.DataDisks, &armcompute.DataDisk{Name: d.Name, Lun: a.Lun, DeleteOption: a.DeleteOption})
	}
	vm.State = "Updating"
	c.finishLater(func() {
		if vm.State == "Updating" {
			vm.State = "Succeeded"
		}
	})
	return nil
}
