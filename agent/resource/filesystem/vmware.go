package filesystem

import (
	"os"
	"path"
	"strconv"
	"strings"
)

// vmwareController is the SCSI target that VMware's controllers take for themselves.
const vmwareController = 7

// vmwareNumbers maps the kernel's names of disks to their positions in the manifest's hardware.disks, if the disks occupy consecutive
// SCSI targets after the root disk, as the vsphere provider attaches them. It returns nil for any other layout.
func vmwareNumbers(root *os.Root, names []string) map[string]int {
	numbers, taken := make(map[string]int), make(map[int]bool)
	for _, name := range names {
		device, _ := root.Readlink("sys/class/block/" + name + "/device")
		address := strings.Split(path.Base(device), ":") // HOST:CHANNEL:TARGET:LUN
		if len(address) != 4 || sysfsAttribute(root, name, "device/vendor") != "VMware" {
			return nil
		}
		n, _ := strconv.Atoi(address[2])
		if n > vmwareController {
			n--
		}
		if n < 1 || n > len(names) || taken[n] {
			return nil
		}
		numbers[name], taken[n] = n, true
	}
	return numbers
}
