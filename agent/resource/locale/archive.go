package locale

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
)

const (
	// The header of a locale archive (glibc's locarchive.h) consists of native-endian 32-bit words. The sixth and seventh are the offset
	// and size of the name table.
	archiveMagic = 0xde020109
	headSize     = 14 * 4
	offsetAt     = 5 * 4
	usedAt       = 6 * 4
	// maxNames bounds the name table. All existing locales need about 15 KiB.
	maxNames = 1 << 20
)

// archiveContains reports whether a locale archive contains the name. An invalid archive counts as empty.
func archiveContains(r io.ReaderAt, name string) (bool, error) {
	head := make([]byte, headSize)
	n, err := r.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return false, err
	}
	if n < headSize || binary.NativeEndian.Uint32(head) != archiveMagic {
		return false, nil
	}
	offset, used := binary.NativeEndian.Uint32(head[offsetAt:]), binary.NativeEndian.Uint32(head[usedAt:])
	names := make([]byte, min(used, maxNames))
	n, err = r.ReadAt(names, int64(offset))
	if err != nil && err != io.EOF {
		return false, err
	}
	return slices.ContainsFunc(bytes.Split(names[:n], []byte{0}), func(b []byte) bool { return string(b) == name }), nil
}
