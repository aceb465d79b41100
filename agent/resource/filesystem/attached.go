package filesystem

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"strconv"
	"strings"
)

const (
	// On Compute Engine, udev links each disk in byID under the name that the server attached it with.
	byID       = "dev/disk/by-id"
	googleName = "google-disk-"
)

// attachedNumbers maps the kernel's names of disks, such as sdb, to their positions in the manifest's hardware.disks, counted from 1.
// It covers the disks for which the cloud (Hetzner, Compute Engine, Azure or EC2) reveals how they were attached. A disk that must not
// get a position, such as Azure's temporary disk, maps to unnumbered. identify reads an NVMe controller's data.
func attachedNumbers(root *os.Root, names []string, identify func(*os.File) ([]byte, error)) map[string]int {
	links, _ := fs.ReadDir(root.FS(), byID) // the directory may not exist
	numbers := volumeNumbers(root, links)
	for _, l := range links {
		digits, ok := strings.CutPrefix(l.Name(), googleName)
		n, err := strconv.Atoi(digits)
		if target, err2 := root.Readlink(byID + "/" + l.Name()); ok && err == nil && err2 == nil {
			numbers[path.Base(target)] = n
		}
	}
	for _, name := range names {
		if n, temporary := azureDisk(root, name); temporary {
			numbers[name] = unnumbered
		} else if n > 0 {
			numbers[name] = n
		}
	}
	maps.Copy(numbers, ec2Numbers(root, names, identify))
	// A number that two disks claim, such as one LUN on two controllers, identifies neither.
	claims := make(map[int]string)
	for _, name := range names {
		n := numbers[name]
		if other, ok := claims[n]; ok && n > 0 {
			numbers[name], numbers[other] = unnumbered, unnumbered
		}
		claims[n] = name
	}
	return numbers
}
