//go:build machine

package guests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
)

// errDiskBusy means that a guest has not released a disk yet. A fake cloud stops an instance or detaches a disk immediately, and QEMU
// follows a little later.
var errDiskBusy = errors.New("the disk is still in use")

// A diskStore keeps the content of a fake cloud's disks, images and snapshots as qcow2 files, which QEMU guests use. It never deletes a
// file, so an image can still be copied from a disk after the cloud has deleted that disk.
type diskStore struct {
	dir string
	// image is the raw file that root disks start from.
	image string
	paths atomic.Int32

	mu    sync.Mutex
	files map[string]*diskFile
}

type diskFile struct {
	path string
	gib  int
	// user is the guest whose QEMU has the file open.
	user *guest
	// source is the file to copy this file from. It is nil once the copy has been made.
	source *diskFile
}

// newPath returns an unused path. The clouds' own IDs are too long for the path of a socket, and may have any character.
func (s *diskStore) newPath(kind string) string {
	return filepath.Join(s.dir, fmt.Sprint(kind, s.paths.Add(1)))
}

// queueCopies registers new images and snapshots for makeCopies. copies maps the ID of each to the ID of its source disk.
func (s *diskStore) queueCopies(copies map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, of := range copies {
		if source := s.files[of]; source != nil && s.files[id] == nil {
			s.files[id] = &diskFile{path: s.newPath("copy"), gib: source.gib, source: source}
		}
	}
}

// makeCopies performs the queued copies. It skips a copy whose source is itself still queued, or belongs to a guest that is still
// shutting down.
func (s *diskStore) makeCopies() (failures error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		if f.source == nil || f.source.source != nil {
			continue
		}
		if user := f.source.user; user != nil && !user.instance().Running {
			continue
		}
		_, err := runProgram("cp", f.source.path, f.path)
		f.source, failures = nil, errors.Join(failures, err)
	}
	return failures
}

// take reserves a disk for a guest and returns its path. It creates or grows the file as needed.
func (s *diskStore) take(g *guest, d disk, root bool) (path string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[d.ID]
	if f == nil {
		if f, err = s.create(d, root); err != nil {
			return "", err
		}
		s.files[d.ID] = f
	}
	if f.source != nil || f.user != nil && f.user != g {
		return "", errDiskBusy
	}
	f.user = g
	if d.GiB > f.gib {
		f.gib = d.GiB
		_, err = runProgram("qemu-img", "resize", f.path, fmt.Sprint(d.GiB, "G"))
	}
	return f.path, err
}

func (s *diskStore) create(d disk, root bool) (*diskFile, error) {
	f := &diskFile{path: s.newPath("disk")}
	if from := s.files[d.From]; from != nil {
		if from.source != nil {
			return nil, errDiskBusy
		}
		f.gib = from.gib
		_, err := runProgram("cp", from.path, f.path)
		return f, err
	}
	content := s.image
	if !root {
		content = f.path + ".raw"
		if err := writeBlankDisk(content, d); err != nil {
			return nil, err
		}
	}
	info, err := os.Stat(content)
	if err != nil {
		return nil, err
	}
	f.gib = int(info.Size() >> 30)
	_, err = runProgram("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", content, f.path)
	return f, err
}

func writeBlankDisk(path string, d disk) error {
	if _, err := runProgram("truncate", "--size", fmt.Sprint(d.GiB, "G"), path); err != nil || d.Format == nil {
		return err
	}
	return d.Format(path)
}

// release frees a disk that QEMU has closed.
func (s *diskStore) release(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files[id].user = nil
}
