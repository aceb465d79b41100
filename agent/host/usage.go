package host

import (
	"syscall"

	"github.com/provisionr/provisionr/internal/linux"
)

// Usage is what a file system holds, and what root can fill it to. One without inodes, such as vfat, has 0 of 0.
type Usage struct {
	Bytes, MaxBytes   uint64
	Inodes, MaxInodes uint64
}

// UsageOf reads a result of statfs(2).
func UsageOf(fs syscall.Statfs_t) Usage {
	usable, block := fs.Blocks, uint64(fs.Bsize)
	if fs.Type == linux.EXT4_SUPER_MAGIC {
		// These count as free, but take no data (reserved_clusters in the kernel's admin-guide/ext4.rst).
		usable -= min(fs.Blocks/50, 4096)
	}
	return Usage{Bytes: (fs.Blocks - fs.Bfree) * block, MaxBytes: usable * block, Inodes: fs.Files - fs.Ffree, MaxInodes: fs.Files}
}
