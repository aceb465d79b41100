package filesystem

import (
	"os"
	"regexp"
	"strconv"
	"strings"
)

// These constants identify Azure's disks in the same way as the udev rules of azure-vm-utils. The agent reads sysfs itself, because not
// every image has those rules.
const (
	// azureAssetTag distinguishes Azure from other Hyper-V hosts. cloud-init uses it too.
	azureAssetTag = "7783-7084-3265-9085-8269-3286-77"
	// NVMe model names of managed and of local disks.
	azureManaged, azureLocal = "MSFT NVMe Accelerator v1.0", "Microsoft NVMe Direct Disk"
	// Prefixes of the VMBus IDs of SCSI controllers. azureSystem has the root disk and the temporary ("resource") disk, except in
	// generation 1 VMs, where the temporary disk is on azureResource.
	azureSystem, azureResource = "f8b3781a-", "00000000-0001-"
)

// azureData matches the VMBus IDs of the data disks' controllers.
var azureData = regexp.MustCompile(`^f8b3781[bcd]-`)

// scsiPath captures the controller and the LUN in a disk's path below /sys/devices.
var scsiPath = regexp.MustCompile(`/([-0-9a-f]{36})/host\d+/target[\d:]+/\d+:\d+:\d+:(\d+)/block/`)

// azureDisk returns the position of an Azure data disk in the manifest's hardware.disks, which is its LUN plus one. The position is 0
// for any other disk. temporary reports a local scratch disk, which Azure includes with some VM sizes.
func azureDisk(root *os.Root, name string) (position int, temporary bool) {
	if tag, _ := root.ReadFile("sys/class/dmi/id/chassis_asset_tag"); strings.TrimSpace(string(tag)) != azureAssetTag {
		return 0, false
	}
	model := sysfsAttribute(root, name, "device/model")
	if model == azureManaged {
		return max(0, int(sysfsNumber(root, name, "nsid"))-1), false // Namespace 1 is the root disk.
	}
	target, _ := root.Readlink("sys/class/block/" + name)
	scsi := scsiPath.FindStringSubmatch(target)
	if scsi == nil {
		return 0, strings.HasPrefix(model, azureLocal)
	}
	lun, _ := strconv.Atoi(scsi[2])
	if azureData.MatchString(scsi[1]) {
		return lun + 1, false
	}
	resourceDiskGen1 := strings.HasPrefix(scsi[1], azureResource)
	besideRootDisk := strings.HasPrefix(scsi[1], azureSystem) && lun == 1
	return 0, resourceDiskGen1 || besideRootDisk
}
