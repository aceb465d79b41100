package filesystem

import (
	"cmp"
	"io"
	"os"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// diskByNumber returns the kernel's name for the disk at a position in the manifest's hardware.disks, or "" if it is missing. Names can
// change at boot, and disks move between machines. Positions therefore go first to the disks that already contain the wanted file
// systems, then to the disks whose attachment reveals their number, and last to the remaining disks in order.
func diskByNumber(root *os.Root, list []disk, wanted []*agentv1.Filesystem, made map[string]record, number uint32) string {
	highestNumber := len(list)
	for _, d := range list {
		highestNumber = max(highestNumber, d.number)
	}
	// A machine that recovers old data may have fewer disks than the manifest lists by now.
	for _, want := range wanted {
		highestNumber = max(highestNumber, int(want.GetDisk()))
	}
	if number == 0 || int(number) > highestNumber {
		return ""
	}
	names := make([]string, highestNumber+1)
	taken := make(map[string]bool)
	assign := func(n int, name string) {
		if n > 0 && n <= highestNumber && names[n] == "" && name != "" && !taken[name] {
			names[n], taken[name] = name, true
		}
	}
	for _, want := range wanted {
		if want.GetDisk() > 0 {
			assign(int(want.GetDisk()), diskContaining(root, list, want, made[want.GetPath()]))
		}
	}
	for _, d := range list {
		assign(d.number, d.name)
	}
	n := 1
	for _, d := range list {
		for n <= highestNumber && names[n] != "" {
			n++
		}
		// A disk marked unnumbered is not taken for one of hardware.disks. assign skips the disks that already have a position.
		if d.number != unnumbered {
			assign(n, d.name)
		}
	}
	return names[number]
}

// diskContaining returns the disk with the recorded UUID, or else the only one with the desired type and label, or "".
func diskContaining(root *os.Root, list []disk, want *agentv1.Filesystem, made record) (name string) {
	several := false
	for _, d := range list {
		device := d.name
		if want.GetPartition() {
			parts, err := partitions(root, d.name)
			if err != nil || len(parts) != 1 {
				continue
			}
			device = parts[0]
		}
		on := probeHeader(root, device)
		if made.Made && on.UUID != "" && on.UUID == made.UUID {
			return d.name
		}
		if on.Type != cmp.Or(want.GetType(), defaultType) || on.Label != labelFor(want) {
			continue
		}
		several = several || name != ""
		name = d.name
	}
	if several {
		return ""
	}
	return name
}

// probeHeader identifies ext4, xfs and vfat from a device's first block. It ignores errors, because the disk is probed fully before use.
func probeHeader(root *os.Root, name string) deviceContent {
	dev, err := root.Open("dev/" + name)
	if err != nil {
		return deviceContent{}
	}
	defer dev.Close()
	head := make([]byte, edgeSize)
	if _, err := io.ReadFull(dev, head[:4096]); err != nil {
		return deviceContent{}
	}
	return identify(head)
}
