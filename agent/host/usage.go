package host

import (
	"syscall"

	"github.com/provisionr/provisionr/internal/linux"
)

// Usage is the used space and inodes of a file system, and the most that root can use. A file system without inodes, such as vfat, has
// 0 of 0.
type Usage struct {
	Bytes, MaxBytes   uint64
	Inodes, MaxInodes uint64
	// Remote means that a server stores the data, as with NFS.
	Remote bool
}

// UsageOf converts a result of statfs(2).
func UsageOf(fs syscall.Statfs_t) Usage {
	usable, block := fs.Blocks, uint64(fs.Bsize)
	if fs.Type == linux.EXT4_SUPER_MAGIC {
		// ext4 reports these blocks as free, but does not use them for data (reserved_clusters in the kernel's admin-guide/ext4.rst).
		usable -= min(fs.Blocks/50, 4096)
	}
	return Usage{Bytes: (fs.Blocks - fs.Bfree) * block, MaxBytes: usable * block, Inodes: fs.Files - fs.Ffree, MaxInodes: fs.Files}
}
