package desired

import (
	"cmp"
	"strings"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	defaultSwap       = "/swapfile"
	defaultFilesystem = "ext4"
	// labelSize is the label limit of vfat, the lowest among the supported file systems.
	labelSize = 11
)

// addSystemSettings compiles the pool's swap, file systems and operating system policy into c.
func addSystemSettings(c *agentv1.PoolComponent, spec *provisionrv1.PoolSpec) {
	if s := spec.GetSwap(); s != nil {
		c.Swap = &agentv1.Swap{SizeMib: s.GetSizeMib(), Path: cmp.Or(s.GetPath(), defaultSwap)}
	}
	for _, f := range spec.GetFilesystems() {
		options := f.GetOptions()
		if len(options) == 0 {
			options = []string{"defaults", "nofail"}
		}
		c.Filesystems = append(c.Filesystems, &agentv1.Filesystem{
			Path: f.GetPath(), Disk: f.GetDisk(), Device: f.GetDevice(), Type: cmp.Or(f.GetType(), defaultFilesystem),
			Options: options, Partition: f.GetPartition(), Label: cmp.Or(f.GetLabel(), labelOf(f.GetPath())),
		})
	}
	if p := spec.GetOsPolicy(); p != nil {
		c.OsPolicy = &agentv1.OsPolicy{
			UnattendedUpgrades: p.GetUnattendedUpgrades(), CoordinatedReboot: p.GetReboot() == "coordinated",
			Selinux: p.GetSelinux(), Apparmor: p.GetApparmor(),
		}
	}
}

// labelOf derives a file system label from the end of the mount path, which is the most distinctive part.
func labelOf(path string) string {
	label := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
			return r
		}
		return '-'
	}, path)
	return strings.Trim(label[max(0, len(label)-labelSize):], "-")
}
