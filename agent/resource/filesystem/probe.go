package filesystem

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
)

const (
	// edgeSize is how many bytes at each end of a device must be zero for it to count as blank. That covers every wipefs(8) signature that
	// can occur alone.
	edgeSize = 1 << 20
	// minDevice is the smallest supported device size.
	minDevice = 2 * edgeSize
)

// deviceContent describes what is on a block device.
type deviceContent struct {
	// Type is a mount(8) type or a description such as "partition table". It is "data" for unknown content, and empty if blank.
	Type string
	// UUID and Label are set for the types that we make.
	UUID, Label string
}

func (f deviceContent) String() string {
	if f.UUID == "" {
		return f.Type
	}
	return fmt.Sprintf("%s with label %q and UUID %s", f.Type, f.Label, f.UUID)
}

// probe identifies the content of a device of size bytes.
func probe(r io.ReaderAt, size int64) (deviceContent, error) {
	if size < minDevice {
		return deviceContent{}, fmt.Errorf("a device of %d bytes is too small", size)
	}
	head, tail := make([]byte, edgeSize), make([]byte, edgeSize)
	for at, b := range map[int64][]byte{0: head, size - edgeSize: tail} {
		if n, err := r.ReadAt(b, at); err != nil && (!errors.Is(err, io.EOF) || n < len(b)) {
			return deviceContent{}, fmt.Errorf("cannot read at %d: %w", at, err)
		}
	}
	if f := identify(head); f.Type != "" {
		return f, nil
	}
	// The backup GPT and some RAID metadata are at the end.
	if bytes.Contains(tail, []byte("EFI PART")) {
		return deviceContent{Type: "partition table"}, nil
	}
	if !empty(head) || !empty(tail) {
		return deviceContent{Type: "data"}, nil
	}
	return deviceContent{}, nil
}

func empty(b []byte) bool {
	return bytes.Count(b, []byte{0}) == len(b)
}

// signature is a magic number and its offset. The list is libblkid's, limited to formats found on servers.
type signature struct {
	at    int
	bytes string
	name  string
}

var signatures = []signature{
	{0, "LUKS\xba\xbe", "LUKS container"},
	{0, "\xfc\x4e\x2b\xa9", "RAID member"}, {0x1000, "\xfc\x4e\x2b\xa9", "RAID member"},
	{0x018, "LVM2 001", "LVM volume"}, {0x218, "LVM2 001", "LVM volume"}, {0x418, "LVM2 001", "LVM volume"}, {0x618, "LVM2 001", "LVM volume"},
	{0x10040, "_BHRfS_M", "btrfs"},
	{0x8001, "CD001", "iso9660"},
	{3, "NTFS    ", "ntfs"}, {3, "EXFAT   ", "exfat"},
	{0x400, "\x10\x20\xf5\xf2", "f2fs"},
	{0, "hsqs", "squashfs"},
	{4096 - 10, "SWAPSPACE2", "swap"}, {8192 - 10, "SWAPSPACE2", "swap"}, {16384 - 10, "SWAPSPACE2", "swap"}, {65536 - 10, "SWAPSPACE2", "swap"},
	{512, "EFI PART", "partition table"}, {4096, "EFI PART", "partition table"},
}

// identify recognizes a format from the first edgeSize bytes of a device. An unknown format has an empty type.
func identify(head []byte) deviceContent {
	for _, s := range signatures {
		if string(head[s.at:s.at+len(s.bytes)]) == s.bytes {
			return deviceContent{Type: s.name}
		}
	}
	switch {
	case binary.LittleEndian.Uint16(head[0x438:]) == 0xef53:
		return deviceContent{extType(head), uuid(head[0x468:]), text(head[0x478:], 16)}
	case string(head[:4]) == "XFSB":
		return deviceContent{"xfs", uuid(head[32:]), text(head[108:], 12)}
	case head[510] != 0x55 || head[511] != 0xaa:
		return deviceContent{}
	case string(head[82:87]) == "FAT32":
		return deviceContent{"vfat", serial(head[67:]), text(head[71:], 11)}
	case string(head[54:59]) == "FAT12", string(head[54:59]) == "FAT16":
		return deviceContent{"vfat", serial(head[39:]), text(head[43:], 11)}
	}
	return deviceContent{Type: "partition table"}
}

// extType distinguishes ext4 from ext2 and ext3 by the extents and 64bit features (ext4 disk layout, s_feature_incompat).
func extType(head []byte) string {
	const extents, wide = 0x40, 0x80
	switch {
	case binary.LittleEndian.Uint32(head[0x460:])&(extents|wide) != 0:
		return "ext4"
	case binary.LittleEndian.Uint32(head[0x45c:])&4 != 0:
		return "ext3"
	}
	return "ext2"
}

func uuid(b []byte) string {
	x := hex.EncodeToString(b[:16])
	return x[:8] + "-" + x[8:12] + "-" + x[12:16] + "-" + x[16:20] + "-" + x[20:]
}

// serial formats a FAT volume ID as blkid(8) does.
func serial(b []byte) string {
	n := binary.LittleEndian.Uint32(b)
	return fmt.Sprintf("%04X-%04X", n>>16, n&0xffff)
}

func text(b []byte, max int) string {
	s, _, _ := strings.Cut(string(b[:max]), "\x00")
	return strings.ToValidUTF8(strings.TrimRight(s, " "), "?")
}
