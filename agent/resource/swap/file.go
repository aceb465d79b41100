package swap

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/linux"
)

const (
	// signature ends the first page of a swap area, whose size is that of the kernel's memory pages (mkswap(8)).
	signature = "SWAPSPACE2"
	// block is the write size for file systems without fallocate.
	block = 1 << 20
	// minFreeBytes is left free on the file system.
	minFreeBytes = 64 << 20
	// noCopy and compression are attributes of a file (FS_NOCOW_FL, FS_COMPR_FL and FS_NOCOMP_FL in linux/fs.h).
	noCopy      = 0x800000
	compression = 0x4 | 0x400
)

// pages lists the possible page sizes.
var pages = []int64{4 << 10, 16 << 10, 64 << 10}

// swapFile describes the file at the swap path.
type swapFile struct {
	exists, isSwap bool
	// copyOnWrite marks a copy-on-write file, which the kernel cannot swap to.
	copyOnWrite bool
	size        int64
	mode        fs.FileMode
}

func inspectFile(h *host.Host, path string) (swapFile, error) {
	dir, base, err := conffile.Parent(h, path, false)
	if errors.Is(err, fs.ErrNotExist) {
		return swapFile{}, nil
	}
	if err != nil {
		return swapFile{}, err
	}
	defer dir.Close()
	info, err := dir.Lstat(base)
	if errors.Is(err, fs.ErrNotExist) {
		return swapFile{}, nil
	}
	if err != nil || !info.Mode().IsRegular() {
		return swapFile{exists: true}, err
	}
	f, err := dir.OpenFile(base, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return swapFile{}, err
	}
	defer f.Close()
	found := swapFile{exists: true, size: info.Size(), mode: info.Mode().Perm()}
	if onBtrfs(f) {
		flags, err := unix.IoctlGetInt(int(f.Fd()), linux.FS_IOC_GETFLAGS)
		found.copyOnWrite = err == nil && flags&noCopy == 0
	}
	for _, page := range pages {
		b := make([]byte, len(signature))
		if _, err := f.ReadAt(b, page-int64(len(b))); err == nil && string(b) == signature {
			found.isSwap = true
		}
	}
	return found, nil
}

// onBtrfs reports whether a file is on btrfs.
func onBtrfs(f *os.File) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &st) == nil && st.Type == linux.BTRFS_SUPER_MAGIC
}

// disableCopyOnWrite disables copy-on-write for an empty file (btrfs(5), "Swapfile support").
func disableCopyOnWrite(f *os.File) error {
	flags, err := unix.IoctlGetInt(int(f.Fd()), linux.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	// btrfs rejects NOCOW with compression flags, which must be cleared in a separate call.
	flags &^= compression
	return errors.Join(
		unix.IoctlSetPointerInt(int(f.Fd()), linux.FS_IOC_SETFLAGS, flags),
		unix.IoctlSetPointerInt(int(f.Fd()), linux.FS_IOC_SETFLAGS, flags|noCopy),
	)
}

// allocate creates a file without holes, since the kernel cannot swap to a sparse file.
func allocate(ctx context.Context, dir *os.Root, name string, size int64) error {
	f, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &st); err == nil && int64(st.Bavail)*int64(st.Bsize) < size+minFreeBytes {
		return errs.New(errs.Exhausted, "its file system has %d MiB left, and %d MiB are needed",
			int64(st.Bavail)*int64(st.Bsize)>>20, (size+minFreeBytes)>>20)
	}
	if onBtrfs(f) {
		if err := disableCopyOnWrite(f); err != nil {
			return err
		}
	}
	err = linux.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		err = fill(ctx, f, size)
	}
	if err == nil {
		err = f.Sync()
	}
	return err
}

func fill(ctx context.Context, f *os.File, size int64) error {
	zeros := make([]byte, block)
	for left := size; left > 0; left -= block {
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := f.Write(zeros[:min(left, block)]); err != nil {
			return err
		}
	}
	return nil
}
