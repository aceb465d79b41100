package filesystem

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// unnumbered is the number of a disk that is not in hardware.disks. It is used only if it already holds the file system.
const unnumbered = -1

// volumeSerial matches the start of a volume's ID, which Nova makes its serial (nova/virt/libvirt/volume/volume.py). Virtio keeps 20
// characters of it.
var volumeSerial = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]`)

// numberNovaDisks gives the SCSI volumes of an OpenStack server their positions in the manifest's hardware.disks, and marks its
// ephemeral, swap and configuration disks as unnumbered. Nova puts those before the volumes (nova/virt/libvirt/blockinfo.py,
// get_disk_mapping), and gives them no serial. OpenStack is recognized by the product name or, since operators can change that, by a
// volume's serial.
func numberNovaDisks(root *os.Root, list []disk) {
	// SCSI disks have their serial in the page "Unit Serial Number" (SPC-4).
	serial := func(d disk) string { return d.serial + sysfsAttribute(root, d.name, "device/vpd_pg80") }
	product, _ := root.ReadFile("sys/class/dmi/id/product_name") // not every machine has one
	volumes := slices.ContainsFunc(list, func(d disk) bool { return volumeSerial.MatchString(serial(d)) })
	if !volumes && !strings.HasPrefix(string(product), "OpenStack") {
		return
	}
	for i, d := range list {
		if d.number == 0 && serial(d) == "" {
			list[i].number = unnumbered
		}
	}
	numberBySCSIAddress(root, list)
}

// numberBySCSIAddress numbers the data disks in the order of their SCSI addresses, unless one has no address or has a number already.
// Nova gives each volume the next higher address (nova/virt/libvirt/driver.py, _get_guest_storage_config and
// _get_scsi_controller_next_unit), whereas Linux names SCSI disks in no fixed order.
func numberBySCSIAddress(root *os.Root, list []disk) {
	var volumes []*disk
	addresses := make(map[string][]int)
	for i, d := range list {
		if d.number == unnumbered {
			continue
		}
		device, _ := root.Readlink("sys/class/block/" + d.name + "/device")
		var host, channel, target, lun int
		if _, err := fmt.Sscanf(path.Base(device), "%d:%d:%d:%d", &host, &channel, &target, &lun); err != nil || d.number > 0 {
			return
		}
		volumes = append(volumes, &list[i])
		addresses[d.name] = []int{host, channel, target, lun}
	}
	slices.SortFunc(volumes, func(a, b *disk) int { return slices.Compare(addresses[a.name], addresses[b.name]) })
	for i, d := range volumes {
		d.number = i + 1
	}
}
