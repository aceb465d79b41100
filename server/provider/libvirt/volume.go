package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// The formats of volumes.
const (
	qcow2 = "qcow2"
	raw   = "raw"
)

const gib = 1 << 30

// volume is a file in the storage pool.
type volume struct {
	name, format string
	// size is what a guest sees, in bytes.
	size uint64
}

// create creates a sparse volume unless it exists. base is its backing image, if any.
func (s *session) create(v volume, base *volume) error {
	described := libvirtxml.StorageVolume{
		Name: v.name, Capacity: &libvirtxml.StorageVolumeSize{Value: v.size}, Allocation: &libvirtxml.StorageVolumeSize{},
		Target: &libvirtxml.StorageVolumeTarget{Format: &libvirtxml.StorageVolumeTargetFormat{Type: v.format}},
	}
	if v.format == qcow2 {
		described.Target.Compat = "1.1" // The default is the old qcow2 version, 0.10.
	}
	if base != nil {
		described.BackingStore = &libvirtxml.StorageVolumeBackingStore{
			Path: path.Join(s.dir, base.name), Format: &libvirtxml.StorageVolumeTargetFormat{Type: base.format},
		}
	}
	text, err := described.Marshal()
	if err == nil {
		_, err = s.api.StorageVolCreateXML(s.pool, text, 0)
	}
	return ignoreCodes(err, libvirt.ErrStorageVolExist)
}

// ensureDisk creates a qcow2 volume, or grows it if it exists and is too small. It waits if another connection is still creating it.
func (s *session) ensureDisk(ctx context.Context, v volume, base *volume) error {
	if err := s.create(v, base); err != nil {
		return err
	}
	head, err := s.download(ctx, v.name, 0, headerLength)
	switch {
	case err != nil:
		return err
	case len(head) < headerLength || !bytes.HasPrefix(head, []byte(qcow2Magic)):
		return fmt.Errorf("volume %s is not a qcow2 image: convert or delete it", v.name)
	case binary.BigEndian.Uint64(head[sizeAt:]) < v.size:
		return s.api.StorageVolResize(s.handle(v.name), v.size, 0)
	}
	return nil
}

// handle returns a volume's handle without an API call, which works because libvirtd identifies a volume by its pool and name.
func (s *session) handle(name string) libvirt.StorageVol {
	return libvirt.StorageVol{Pool: s.pool.Name, Name: name, Key: path.Join(s.dir, name)}
}

// refresh makes libvirtd notice files that it did not create. libvirtd rejects a refresh while any volume is being created, and that
// error is ignored.
func (s *session) refresh() error {
	return ignoreCodes(s.api.StoragePoolRefresh(s.pool, 0), libvirt.ErrInternalError)
}

// volumes returns the names of all volumes.
func (s *session) volumes() (names []string, err error) {
	all, _, err := s.api.StoragePoolListAllVolumes(s.pool, 1, 0)
	for _, v := range all {
		names = append(names, v.Name)
	}
	return names, err
}

// upload creates a volume if needed, and writes the content into it.
func (s *session) upload(ctx context.Context, name string, content *io.SectionReader) error {
	if err := s.create(volume{name, raw, uint64(content.Size())}, nil); err != nil {
		return err
	}
	return retryWhileBusy(ctx, func() error {
		return s.api.StorageVolUpload(s.handle(name), io.NewSectionReader(content, 0, content.Size()), 0, uint64(content.Size()), 0)
	})
}

func (s *session) download(ctx context.Context, name string, offset, length uint64) ([]byte, error) {
	var content bytes.Buffer
	err := retryWhileBusy(ctx, func() error { return s.api.StorageVolDownload(s.handle(name), &content, offset, length, 0) })
	return content.Bytes(), err
}

// length returns the size of a volume's file.
func (s *session) length(name string) (uint64, error) {
	_, _, physical, err := s.api.StorageVolGetInfoFlags(s.handle(name), uint32(libvirt.StorageVolGetPhysical))
	return physical, err
}

func (s *session) delete(ctx context.Context, name string) error {
	return ignoreCodes(retryWhileBusy(ctx, func() error { return s.api.StorageVolDelete(s.handle(name), 0) }), libvirt.ErrNoStorageVol)
}

// The header of a qcow2 file (QEMU, docs/interop/qcow2.txt).
const (
	qcow2Magic       = "QFI\xfb"
	versionAt        = 4      // offset of the format version
	backingAt        = 8      // offset of the pointer to the backing file's name
	sizeAt           = 24     // offset of the virtual size
	featuresAt       = 72     // offset of the incompatible feature bits
	externalDataFile = 1 << 2 // a feature bit
	headerLength     = 80
)

// parseImage returns the format and virtual size of an image, given the first bytes and the length of its file. It rejects an image
// that refers to other files, because a guest could read the host's files through it.
func parseImage(name string, head []byte, length uint64) (volume, error) {
	switch {
	case len(head) < headerLength:
		return volume{}, errors.New("it is too short for a disk image")
	case !bytes.HasPrefix(head, []byte(qcow2Magic)):
		return volume{name, raw, length}, nil
	}
	order := binary.BigEndian
	external := order.Uint32(head[versionAt:]) >= 3 && order.Uint64(head[featuresAt:])&externalDataFile != 0
	if external || order.Uint64(head[backingAt:]) != 0 {
		return volume{}, errors.New("it refers to another file: flatten it with `qemu-img convert -O qcow2`")
	}
	return volume{name, qcow2, order.Uint64(head[sizeAt:])}, nil
}
