package filesystem

import (
	"cmp"
	"io"
	"os"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// numbered returns the kernel's name for a disk number, or "" if the disk is missing. Names can change at boot and kept disks move
// between machines, so it follows the rules in the package comment.
func numbered(root *os.Root, list []disk, wanted []*agentv1.Filesystem, made map[string]record, number uint32) string {
	last := len(list)
	for _, d := range list {
		last = max(last, d.number)
	}
	// A machine that recovers a slot's data may have fewer disks than the pool has by now.
	for _, want := range wanted {
		last = max(last, int(want.GetDisk()))
	}
	if number == 0 || int(number) > last {
		return ""
	}
	names := make([]string, last+1)
	taken := make(map[string]bool)
	place := func(n int, name string) {
		if n > 0 && n <= last && names[n] == "" && name != "" && !taken[name] {
			names[n], taken[name] = name, true
		}
	}
	for _, want := range wanted {
		if want.GetDisk() > 0 {
			place(int(want.GetDisk()), diskHolding(root, list, want, made[want.GetPath()]))
		}
	}
	for _, d := range list {
		place(d.number, d.name)
	}
	n := 1
	for _, d := range list {
		for n <= last && names[n] != "" {
			n++
		}
		if d.number != unnumbered {
			place(n, d.name)
		}
	}
	return names[number]
}

// diskHolding returns the disk with the recorded UUID, or else the only one with the desired type and label, or "".
func diskHolding(root *os.Root, list []disk, want *agentv1.Filesystem, made record) (name string) {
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
		name, several = d.name, several || name != ""
	}
	if several {
		return ""
	}
	return name
}

// probeHeader identifies ext4, xfs and vfat from a device's first block. It ignores errors, because the disk is probed fully before use.
func probeHeader(root *os.Root, name string) found {
	dev, err := root.Open("dev/" + name)
	if err != nil {
		return found{}
	}
	defer dev.Close()
	head := make([]byte, edge)
	if _, err := io.ReadFull(dev, head[:4096]); err != nil {
		return found{}
	}
	return identify(head)
}
