package filesystem

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/cloudinit"
)

// hetznerName is the prefix of a Hetzner volume's link in byID. The volume's ID follows it (Cloud API reference, linux_device).
const hetznerName = "scsi-0HC_Volume_"

// volumeNumbers maps the kernel's names of Hetzner volumes to their positions in the manifest's hardware.disks. Volumes inherited from
// an earlier machine are listed with their positions in [cloudinit.VolumesPath]. The others get the free positions in the order of
// their IDs.
func volumeNumbers(root *os.Root, links []fs.DirEntry) map[string]int {
	names := make(map[int]string)
	for _, l := range links {
		digits, ok := strings.CutPrefix(l.Name(), hetznerName)
		id, err := strconv.Atoi(digits) // fails for partitions
		if target, err2 := root.Readlink(byID + "/" + l.Name()); ok && err == nil && err2 == nil {
			names[id] = path.Base(target)
		}
	}
	inherited, taken := make(map[int]int), make(map[int]bool)
	text, _ := root.ReadFile(strings.TrimPrefix(cloudinit.VolumesPath, "/")) // missing if nothing was inherited
	for pair := range slices.Chunk(strings.Fields(string(text)), 2) {
		number, _ := strconv.Atoi(pair[0])
		id, _ := strconv.Atoi(pair[len(pair)-1])
		inherited[id], taken[number] = number, true
	}
	numbers, next := make(map[string]int), 1
	for _, id := range slices.Sorted(maps.Keys(names)) {
		number, ok := inherited[id]
		if !ok {
			for taken[next] {
				next++
			}
			number, taken[next] = next, true
		}
		numbers[names[id]] = number
	}
	return numbers
}
