package aws

import (
	"cmp"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// between is an inclusive range. The zero value means that the setting is not supported.
type between struct{ least, most uint32 }

func (b between) has(n uint32) bool { return b.least <= n && n <= b.most }

// volumeRule holds the limits of a volume type (EbsBlockDevice, Amazon EC2 API Reference; "Amazon EBS volume types", Amazon EBS
// User Guide).
type volumeRule struct {
	gib, iops, throughput between
	// perGiB is the most IOPS for each GiB.
	perGiB uint32
	// required means that IOPS must be specified; data means that the type is not bootable.
	required, data bool
}

var volumeRules = map[types.VolumeType]volumeRule{
	types.VolumeTypeGp2:      {gib: between{1, 16384}},
	types.VolumeTypeGp3:      {gib: between{1, 65536}, iops: between{3000, 80000}, throughput: between{125, 2000}, perGiB: 500},
	types.VolumeTypeIo1:      {gib: between{4, 16384}, iops: between{100, 64000}, perGiB: 50, required: true},
	types.VolumeTypeIo2:      {gib: between{4, 65536}, iops: between{100, 256000}, perGiB: 1000, required: true},
	types.VolumeTypeSt1:      {gib: between{125, 16384}, data: true},
	types.VolumeTypeSc1:      {gib: between{125, 16384}, data: true},
	types.VolumeTypeStandard: {gib: between{1, 1024}},
}

// checkVolumes refuses volumes that EC2 would refuse at the launch of each machine. The root disk has rootGiB.
func checkVolumes(h *provisionrv1.Hardware, rootGiB uint32) error {
	// The image may determine the root disk's type, but none is larger than this one.
	if most := volumeRules[types.VolumeTypeIo2].gib.most; rootGiB > most {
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

func checkVolume(field string, d *provisionrv1.Disk, gib uint32, root bool) error {
	kind := ebs(d).VolumeType
	if kind == "" && root {
		return nil // the image determines the type
	}
	kind = cmp.Or(kind, defaultVolume)
	rule, known := volumeRules[kind]
	refuse := func(what, format string, args ...any) error {
		return provider.Errorf(provider.Invalid, "%s.%s: %s", field, what, fmt.Sprintf(format, args...))
	}
	switch iops, throughput := d.GetIops(), d.GetThroughputMibps(); {
	case !known:
		return nil // newer than these rules
	case root && rule.data:
		return refuse("type", "machines cannot boot from a volume of type %s: use gp3", kind)
	case !rule.gib.has(gib):
		return refuse("sizeGib", "a volume of type %s has %d to %d GiB, not %d", kind, rule.gib.least, rule.gib.most, gib)
	case iops == 0 && rule.required:
		return refuse("iops", "is missing: a volume of type %s has %d to %d", kind, rule.iops.least, min(rule.iops.most, rule.perGiB*gib))
	case iops > 0 && rule.iops.most == 0:
		return refuse("iops", "a volume of type %s does not support this setting: remove it, or use gp3 or io2", kind)
	case iops > 0 && !rule.iops.has(iops):
		return refuse("iops", "a volume of type %s has %d to %d, not %d", kind, rule.iops.least, rule.iops.most, iops)
	case iops > max(rule.perGiB*gib, rule.iops.least):
		return refuse("iops", "a volume of type %s has up to %d for each GiB, which makes %d for %d GiB, not %d", kind, rule.perGiB, rule.perGiB*gib, gib, iops)
	case throughput > 0 && rule.throughput.most == 0:
		return refuse("throughputMibps", "a volume of type %s does not support this setting: remove it, or use gp3", kind)
	case throughput > 0 && !rule.throughput.has(throughput):
		return refuse("throughputMibps", "a volume of type %s has %d to %d, not %d", kind, rule.throughput.least, rule.throughput.most, throughput)
	case 4*throughput > max(iops, rule.iops.least):
		return refuse("throughputMibps", "a volume of type %s has 1 MiB/s for each 4 IOPS: %d need %d IOPS", kind, throughput, 4*throughput)
	}
	return nil
}
