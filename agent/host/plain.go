package host

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// sizeHint is the initial buffer size for files that report a size of zero, as those in /proc do.
const sizeHint = 1 << 10

// OpenPlain opens an existing file in one system call, with the flags of open(2). It refuses symbolic links (RESOLVE_NO_SYMLINKS in
// openat2(2)), so the path cannot leave the root; O_PATH|O_NOFOLLOW opens a final link itself. The caller closes the descriptor.
//
// Only fs.ErrNotExist is conclusive. After any other error, as on a kernel without openat2, the caller must walk the path instead.
func (h Host) OpenPlain(name string, flags int) (int, error) {
	if !path.IsAbs(name) {
		name = "/" + name
	}
	name = path.Clean(name)
	if h.Root != "/" {
		name = h.Root + name
	}
	fd, err := unix.Openat2(unix.AT_FDCWD, name, &unix.OpenHow{Flags: uint64(flags | unix.O_CLOEXEC), Resolve: unix.RESOLVE_NO_SYMLINKS})
	if err != nil {
		return -1, &fs.PathError{Op: "openat2", Path: name, Err: err}
	}
	return fd, nil
}

// StatPlain is lstat(2) with the errors of OpenPlain. It has no side effects on pipes or devices.
func (h Host) StatPlain(name string) (syscall.Stat_t, error) {
	var st syscall.Stat_t
	fd, err := h.OpenPlain(name, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return st, err
	}
	err = syscall.Fstat(fd, &st)
	_ = syscall.Close(fd)
	return st, err
}

// ReadlinkPlain returns the target of the symbolic link at a path, with the errors of OpenPlain. Any other type of file
// is reported as fs.ErrNotExist.
func (h Host) ReadlinkPlain(name string) (string, error) {
	fd, err := h.OpenPlain(name, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return "", err
	}
	defer syscall.Close(fd)
	var target [unix.PathMax]byte
	n, err := unix.Readlinkat(fd, "", target[:])
	return string(target[:max(n, 0)]), err
}

// ReadPlain returns up to most bytes of a file, with the errors of OpenPlain. A pipe without a writer is empty.
func (h Host) ReadPlain(name string, most int64) ([]byte, error) {
	fd, st, err := h.openForReading(name)
	if err != nil {
		return nil, err
	}
	defer syscall.Close(fd)
	return readAll(fd, name, st.Size, most)
}

// ReadRegular combines StatPlain and ReadPlain with a single path lookup. It refuses anything but a regular file.
func (h Host) ReadRegular(name string, most int64) ([]byte, syscall.Stat_t, error) {
	fd, st, err := h.openForReading(name)
	if err != nil {
		return nil, st, err
	}
	defer syscall.Close(fd)
	if st.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return nil, st, fmt.Errorf("cannot read %s: not a regular file", name)
	}
	data, err := readAll(fd, name, st.Size, most)
	return data, st, err
}

func (h Host) openForReading(name string) (fd int, st syscall.Stat_t, err error) {
	if fd, err = h.OpenPlain(name, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY); err != nil {
		return fd, st, err
	}
	if err = syscall.Fstat(fd, &st); err != nil {
		_ = syscall.Close(fd)
	}
	return fd, st, err
}

// readAll reads up to most bytes. A file of the expected size takes one system call.
func readAll(fd int, name string, size, most int64) ([]byte, error) {
	room := int64(sizeHint)
	if size > 0 {
		room = min(size, most) + 1 // a byte more, so that one short read is the end
	}
	data := make([]byte, 0, room)
	for int64(len(data)) < most {
		if len(data) == cap(data) {
			data = append(data, 0)[:len(data)]
		}
		free := data[len(data):cap(data)]
		free = free[:min(int64(len(free)), most-int64(len(data)))]
		n, err := syscall.Read(fd, free)
		if err == syscall.EINTR {
			continue
		}
		if err != nil {
			return nil, &fs.PathError{Op: "read", Path: name, Err: err}
		}
		data = data[:len(data)+n]
		if n == 0 || n < len(free) && int64(len(data)) == size {
			break
		}
	}
	return data, nil
}

// Resolve follows the symbolic links in a path's directories as in a chroot, but not its last element. If that fails, as on a kernel
// without openat2, it returns the path unchanged.
func (h Host) Resolve(name string) string {
	root, err := unix.Open(h.Root, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return name
	}
	defer unix.Close(root)
	dir, err := unix.Openat2(root, path.Dir(path.Clean("/" + name))[1:]+"/.", &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT})
	if err != nil {
		return name
	}
	defer unix.Close(dir)
	below, err1 := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", dir))
	top, err2 := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", root))
	if err1 != nil || err2 != nil || !strings.HasPrefix(below, top) {
		return name
	}
	return path.Join("/", strings.TrimPrefix(below, top), path.Base(name))
}
