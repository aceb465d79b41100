package aws

import (
	"cmp"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// interval is an inclusive range. The zero value means that the setting is not supported.
type interval struct{ min, max uint32 }

func (b interval) contains(n uint32) bool { return b.min <= n && n <= b.max }

// volumeLimits contains the limits of a volume type (EbsBlockDevice, Amazon EC2 API Reference; "Amazon EBS volume types", Amazon EBS
// User Guide).
type volumeLimits struct {
	gib, iops, throughput interval
	maxIOPSPerGiB         uint32
	iopsRequired          bool
	notBootable           bool
}

var limitsByVolumeType = map[types.VolumeType]volumeLimits{
	types.VolumeTypeGp2:      {gib: interval{1, 16384}},
	types.VolumeTypeGp3:      {gib: interval{1, 65536}, iops: interval{3000, 80000}, throughput: interval{125, 2000}, maxIOPSPerGiB: 500},
	types.VolumeTypeIo1:      {gib: interval{4, 16384}, iops: interval{100, 64000}, maxIOPSPerGiB: 50, iopsRequired: true},
	types.VolumeTypeIo2:      {gib: interval{4, 65536}, iops: interval{100, 256000}, maxIOPSPerGiB: 1000, iopsRequired: true},
	types.VolumeTypeSt1:      {gib: interval{125, 16384}, notBootable: true},
	types.VolumeTypeSc1:      {gib: interval{125, 16384}, notBootable: true},
	types.VolumeTypeStandard: {gib: interval{1, 1024}},
}

// checkVolumes validates the disks against EBS limits, to report up front what EC2 would reject at every launch. rootGiB is the size of
// the root disk.
func checkVolumes(h *provisionrv1.Hardware, rootGiB uint32) error {
	// The root disk's type may come from the image and be unknown here, but no type allows a larger size than io2.
	if most := limitsByVolumeType[types.VolumeTypeIo2].gib.max; rootGiB > most {
		return provider.Errorf(provider.Invalid, "hardware.diskGib: a volume has at most %d GiB, not %d", most, rootGiB)
	}
	if root := h.GetRootDisk(); root != nil && rootGiB > 0 {
		if err := checkVolume("hardware.rootDisk", root, rootGiB, true); err != nil {
			return err
		}
	}
	for i, d := range h.GetDisks() {
		if err := checkVolume(fmt.Sprintf("hardware.disks[%d]", i), d, d.GetSizeGib(), false); err != nil {
			return err
		}
	}
	return nil
}

// checkVolume validates one disk. field is the disk's path in the manifest, for error messages.
func checkVolume(field string, d *provisionrv1.Disk, gib uint32, root bool) error {
	kind := ebsSettings(d, nil).VolumeType
	if kind == "" && root {
		return nil // the image determines the type
	}
	kind = cmp.Or(kind, defaultVolume)
	rule, known := limitsByVolumeType[kind]
	refuse := func(what, format string, args ...any) error {
		return provider.Errorf(provider.Invalid, "%s.%s: %s", field, what, fmt.Sprintf(format, args...))
	}
	switch iops, throughput := d.GetIops(), d.GetThroughputMibps(); {
	case !known:
		return nil // newer than these rules
	case root && rule.notBootable:
		return refuse("type", "machines cannot boot from a volume of type %s: use gp3", kind)
	case !rule.gib.contains(gib):
		return refuse("sizeGib", "a volume of type %s has %d to %d GiB, not %d", kind, rule.gib.min, rule.gib.max, gib)
	case iops == 0 && rule.iopsRequired:
		return refuse("iops", "is missing: a volume of type %s has %d to %d", kind, rule.iops.min, min(rule.iops.max, rule.maxIOPSPerGiB*gib))
	case iops > 0 && rule.iops.max == 0:
		return refuse("iops", "a volume of type %s does not support this setting: remove it, or use gp3 or io2", kind)
	case iops > 0 && !rule.iops.contains(iops):
		return refuse("iops", "a volume of type %s has %d to %d, not %d", kind, rule.iops.min, rule.iops.max, iops)
	// The type's minimum IOPS are allowed however small the volume is.
	case iops > max(rule.maxIOPSPerGiB*gib, rule.iops.min):
		return refuse("iops", "a volume of type %s has up to %d for each GiB, which makes %d for %d GiB, not %d",
			kind, rule.maxIOPSPerGiB, rule.maxIOPSPerGiB*gib, gib, iops)
	case throughput > 0 && rule.throughput.max == 0:
		return refuse("throughputMibps", "a volume of type %s does not support this setting: remove it, or use gp3", kind)
	case throughput > 0 && !rule.throughput.contains(throughput):
		return refuse("throughputMibps", "a volume of type %s has %d to %d, not %d", kind, rule.throughput.min, rule.throughput.max, throughput)
	case 4*throughput > max(iops, rule.iops.min):
		return refuse("throughputMibps", "a volume of type %s has 1 MiB/s for each 4 IOPS: %d need %d IOPS", kind, throughput, 4*throughput)
	}
	return nil
}
