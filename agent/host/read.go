package host

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/linux"
)

// maxRead bounds the size of a file that ReadFile accepts.
const maxRead = 64 << 20

// maxLinks bounds a chain of symbolic links, as Linux does (path_resolution(7)).
const maxLinks = 40

// ReadFlags open a file for reading, without waiting for a writer if it is a pipe.
const ReadFlags = os.O_RDONLY | unix.O_NONBLOCK | unix.O_NOCTTY

// ErrIndirect means that a path must be resolved one element at a time.
var ErrIndirect = errors.New("the path cannot be opened directly")

// OpenDirect opens an absolute path that has no symbolic links with one system call, where os.Root takes several for each element.
// Its error is fs.ErrNotExist or else ErrIndirect, as it always is on kernels without openat2(2).
func (h Host) OpenDirect(name string, flags int) (*os.File, error) {
	if h.Root == "" || strings.Contains(name, "..") {
		return nil, ErrIndirect
	}
	full := path.Join(h.Root, name)
	fd, err := linux.Openat2(unix.AT_FDCWD, full, &linux.OpenHow{Flags: uint64(flags | unix.O_CLOEXEC), Resolve: linux.RESOLVE_NO_SYMLINKS})
	switch err {
	case nil:
		return os.NewFile(uintptr(fd), full), nil
	case unix.ENOENT:
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return nil, ErrIndirect
}

// ReadFile returns the content of the file at an absolute path, at most 64 MiB. It follows symbolic links within the root. A pipe
// without a writer is empty.
func (h Host) ReadFile(name string) ([]byte, error) {
	f, err := h.openFile(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := ReadAtMost(f, name, maxRead+1)
	if err != nil {
		return nil, err
	}
	if len(data) > maxRead {
		return nil, fmt.Errorf("cannot read %s: larger than %d bytes", name, maxRead)
	}
	return data, nil
}

func (h Host) openFile(name string) (*os.File, error) {
	if f, err := h.OpenDirect(name, ReadFlags); !errors.Is(err, ErrIndirect) {
		return f, err
	}
	root, err := h.Open()
	if err != nil {
		return nil, err
	}
	defer root.Close()
	// os.Root refuses a link with an absolute target, so such links are followed here.
	for range maxLinks {
		name = h.Resolve(name)
		f, err := root.OpenFile(relative(name), ReadFlags, 0)
		if err == nil {
			return f, nil
		}
		target, linkErr := root.Readlink(relative(name))
		if linkErr != nil {
			return nil, err
		}
		if !path.IsAbs(target) {
			target = path.Join(path.Dir(name), target)
		}
		name = target
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: unix.ELOOP}
}

// ReadAtMost returns the first n bytes of a file, or all of a shorter one. The name is for errors.
func ReadAtMost(f *os.File, name string, n int64) ([]byte, error) {
	var b bytes.Buffer
	b.Grow(os.Getpagesize()) // many files in /proc/sys answer only the first read
	if _, err := b.ReadFrom(io.LimitReader(f, n)); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", name, err)
	}
	return b.Bytes(), nil
}
