package provider

import (
	"fmt"
	"maps"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The keys of the tags, labels or metadata by which providers recognise what they created.
const (
	TagCluster = "provisionr-cluster"
	TagPool    = "provisionr-pool"
	TagSlot    = "provisionr-slot"
	TagMachine = "provisionr-machine"
	// TagDisk has the [DiskName] of a kept disk.
	TagDisk = "provisionr-disk"
)

// MachineTags returns the tags for resources that are deleted with a machine: the pool's labels, overridden by Provisionr's own tags.
func MachineTags(r *provisionrv1.LaunchRequest) map[string]string {
	tags := slotTags(r)
	tags[TagMachine] = r.GetMachineId()
	return tags
}

// KeptDiskTags returns the tags of a slot's kept disk. They omit TagMachine, so that the disk is never deleted as a machine's leftover.
func KeptDiskTags(r *provisionrv1.LaunchRequest, number uint32) map[string]string {
	tags := slotTags(r)
	tags[TagDisk] = DiskName(number, r.GetDiskSet())
	return tags
}

func slotTags(r *provisionrv1.LaunchRequest) map[string]string {
	tags := map[string]string{}
	maps.Copy(tags, r.GetLabels())
	delete(tags, TagMachine)
	delete(tags, TagDisk)
	tags[TagCluster], tags[TagPool], tags[TagSlot] = r.GetClusterId(), r.GetPool(), r.GetSlot()
	return tags
}

// DiskName returns the name of a kept disk within its slot. number is the disk's position in hardware.disks, counting from 1, and set
// is LaunchRequest.disk_set, which distinguishes a slot's successive sets of disks. Disk 1 is "1" in set 0, and "1-v2" in set 2.
func DiskName(number, set uint32) string {
	if set == 0 {
		return fmt.Sprint(number)
	}
	return fmt.Sprintf("%d-v%d", number, set)
}

// ParseDiskName is the inverse of [DiskName]. Any other text gives the number 0, which is never attached.
func ParseDiskName(name string) (number, set uint32) {
	digits, suffix, versioned := strings.Cut(name, "-v")
	n, err := strconv.ParseUint(digits, 10, 32)
	s, _ := strconv.ParseUint(suffix, 10, 32)
	if err != nil {
		return 0, 0
	}
	if versioned && DiskName(uint32(n), uint32(s)) != name {
		return 0, 0
	}
	return uint32(n), uint32(s)
}
