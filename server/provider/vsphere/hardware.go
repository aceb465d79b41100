package vsphere

import (
	"cmp"
	"slices"

	"github.com/vmware/govmomi/vim25/types"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// A SCSI controller has the unit numbers 0 to 15, and uses 7 itself (the API's VirtualSCSIController). The root disk is unit 0,
	// which leaves 14 for data disks.
	controllerUnit = 7
	maxDisks       = 14
	// The values of a disk's type.
	thinType, thickType, eagerType = "thin", "thick", "eagerZeroedThick"
)

type deviceChange = types.BaseVirtualDeviceConfigSpec

// devices lists the virtual devices of a virtual machine or template.
type devices []types.BaseVirtualDevice

func devicesOf(o object) devices {
	return get[types.ArrayOfVirtualDevice](o, devicesPath).VirtualDevice
}

func ofType[T any](all devices) (matches []T) {
	for _, device := range all {
		if d, ok := device.(T); ok {
			matches = append(matches, d)
		}
	}
	return matches
}

// disks returns the disks sorted by controller and unit, so that the root disk is first.
func (d devices) disks() []*types.VirtualDisk {
	disks := ofType[*types.VirtualDisk](d)
	slices.SortFunc(disks, func(a, b *types.VirtualDisk) int {
		return cmp.Or(cmp.Compare(a.ControllerKey, b.ControllerKey), cmp.Compare(unitOf(a), unitOf(b)))
	})
	return disks
}

// dataDisk returns the data disk with the given position in hardware.disks, counted from 1, or nil.
func (d devices) dataDisk(number uint32) *types.VirtualDisk {
	disks := d.disks()
	for _, disk := range disks {
		if disk.ControllerKey == disks[0].ControllerKey && unitOf(disk) == unitFor(number) {
			return disk
		}
	}
	return nil
}

// unitFor returns the unit of a data disk on the root disk's controller. It skips the controller's own unit: disk 6 is unit 6, and disk
// 7 is unit 8. The agent applies the inverse mapping (agent/resource/filesystem).
func unitFor(number uint32) int32 {
	if number >= controllerUnit {
		return int32(number) + 1
	}
	return int32(number)
}

func unitOf(disk *types.VirtualDisk) int32 {
	if disk.UnitNumber == nil {
		return -1
	}
	return *disk.UnitNumber
}

// fileOf returns the file behind a device, such as "[datastore] directory/disk.vmdk", or "".
func fileOf(device types.BaseVirtualDevice) string {
	if backing, ok := device.GetVirtualDevice().Backing.(types.BaseVirtualDeviceFileBackingInfo); ok {
		return backing.GetVirtualDeviceFileBackingInfo().FileName
	}
	return ""
}

func isThin(disk *provisionrv1.Disk) bool { return cmp.Or(disk.GetType(), thinType) == thinType }

// checkHardware returns Invalid if a clone of the template cannot have the requested hardware.
func checkHardware(h *provisionrv1.Hardware, template object) error {
	switch {
	case provider.Architecture(h) != "amd64":
		return invalid("there are no %s machines: remove hardware.architecture", provider.Architecture(h))
	case proto.Size(h.GetRootDisk()) > 0:
		return invalid("the root disk is like the template's, and is deleted with its machine: remove hardware.rootDisk")
	case len(h.GetDisks()) > maxDisks:
		return invalid("a machine has room for %d of hardware.disks, not %d", maxDisks, len(h.GetDisks()))
	case len(h.GetDisks()) == 0:
		return nil
	}
	for n, disk := range h.GetDisks() {
		if !slices.Contains([]string{"", thinType, thickType, eagerType}, disk.GetType()) {
			return invalid("hardware.disks[%d].type must be %s, %s or %s, not %q", n, thinType, thickType, eagerType, disk.GetType())
		}
		setsSpeed := disk.GetIops() > 0 || disk.GetThroughputMibps() > 0
		setsEncryption := disk.GetEncrypted() || disk.GetKey() != ""
		if setsSpeed || setsEncryption {
			return invalid("the datastore decides on speed and encryption: leave only sizeGib, type and keep in hardware.disks[%d]", n)
		}
	}
	all := devicesOf(template)
	disks := all.disks()
	onSCSI := slices.ContainsFunc(ofType[types.BaseVirtualSCSIController](all), func(c types.BaseVirtualSCSIController) bool {
		return c.GetVirtualSCSIController().Key == disks[0].ControllerKey
	})
	if len(disks) > 1 || !onSCSI || unitOf(disks[0]) != 0 {
		return invalid("hardware.disks needs a template whose only disk is unit 0 of a SCSI controller, unlike %s", template.name())
	}
	return nil
}

func addDevice(device types.BaseVirtualDevice) *types.VirtualDeviceConfigSpec {
	return &types.VirtualDeviceConfigSpec{Operation: types.VirtualDeviceConfigSpecOperationAdd, Device: device}
}

// removeDevice returns the change that removes a device without deleting its file.
func removeDevice(device types.BaseVirtualDevice) deviceChange {
	return &types.VirtualDeviceConfigSpec{Operation: types.VirtualDeviceConfigSpecOperationRemove, Device: device}
}

// growChanges returns the change that grows a disk to sizeGiB, or nil if the disk is large enough.
func growChanges(disk *types.VirtualDisk, sizeGiB uint32) []deviceChange {
	size := int64(sizeGiB) * gib
	if disk.CapacityInKB<<10 >= size {
		return nil
	}
	larger := *disk
	larger.CapacityInKB, larger.CapacityInBytes = size>>10, size
	return []deviceChange{&types.VirtualDeviceConfigSpec{Operation: types.VirtualDeviceConfigSpecOperationEdit, Device: &larger}}
}

// newDisk returns the change that creates a data disk. file is the path of a kept disk, which outlives the machine. If file is empty,
// vCenter creates the disk in the machine's directory.
func newDisk(controller int32, number uint32, wanted *provisionrv1.Disk, file string) *types.VirtualDeviceConfigSpec {
	mode := types.VirtualDiskModePersistent
	if file != "" {
		// Exclude the disk from snapshots, which would divert its writes to a file that is deleted with the machine.
		mode = types.VirtualDiskModeIndependent_persistent
	}
	disk := &types.VirtualDisk{CapacityInKB: int64(wanted.GetSizeGib()) * gib >> 10}
	disk.Key = -int32(number)
	disk.ControllerKey = controller
	disk.UnitNumber = new(unitFor(number))
	disk.Backing = &types.VirtualDiskFlatVer2BackingInfo{
		VirtualDeviceFileBackingInfo: types.VirtualDeviceFileBackingInfo{FileName: file},
		DiskMode:                     string(mode),
		ThinProvisioned:              new(isThin(wanted)),
		EagerlyScrub:                 new(wanted.GetType() == eagerType),
	}
	spec := addDevice(disk)
	spec.FileOperation = types.VirtualDeviceConfigSpecFileOperationCreate
	return spec
}
