package qemu

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

// A baked image is a configured machine's root disk, from which later machines boot. It is stored as a hard link to that disk, and so
// is a qcow2 overlay on the same base image. Each machine that boots from it has another hard link as its backing file. Nothing is
// copied, and deleting an image cannot break a machine.
const (
	imagesDir = "images"
	// imageFile marks an image as complete, so it is written last and deleted first.
	imageFile = "image.json"
	// backingFile is the link in a machine's directory.
	backingFile = "baked.qcow2"
)

// bakedRecord is the content of imageFile.
type bakedRecord struct {
	Key     string
	Created time.Time
	// Os and Image are copied from the source machine's launch request.
	Os    *provisionrv1.OperatingSystem
	Image *provisionrv1.Image
	// Base is the image that the source machine booted from. BaseModified is its modification time, which reveals a file that was
	// rebuilt at the same path. The overlay would not match the blocks of such a file.
	Base         image.Image
	BaseModified time.Time
	// Size of the disk in bytes, as a machine sees it.
	Size int64
}

// imageDir returns the directory of an image, or "" if no baked image can have the ID.
func (p *Provider) imageDir(id string) string {
	machine, ok := strings.CutPrefix(id, provider.ImageName(""))
	if !ok || !host.ValidID(machine) {
		return ""
	}
	return filepath.Join(p.config.DataDir, imagesDir, machine)
}

// readBaked returns an image's record, if it has one. The error is Invalid if machines cannot boot from it.
func (p *Provider) readBaked(id string) (b bakedRecord, err error) {
	err = fs.ErrNotExist
	if p.imageDir(id) != "" {
		err = files.ReadJSON(filepath.Join(p.imageDir(id), imageFile), &b)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return b, provider.Errorf(provider.Invalid, "there is no image %s", id)
	}
	if err != nil {
		return b, err
	}
	base, err := os.Stat(b.Base.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return b, err
	}
	baseUnchanged := err == nil && base.ModTime().Equal(b.BaseModified)
	if b.Image.GetUrl() == "" {
		release, _ := rootfs.Find(b.Os.GetDistribution(), b.Os.GetRelease()) // validated at the launch
		current, _ := p.builder.Ready(release)
		baseUnchanged = baseUnchanged && current.Path == b.Base.Path
	}
	if !baseUnchanged {
		return b, provider.Errorf(provider.Invalid, "the base of image %s has been replaced or deleted", id)
	}
	return b, nil
}

// resolveBaked resolves requirements that name a baked image. It resolves them with the image's base, and then puts the baked image
// into the choices.
func (p *Provider) resolveBaked(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	id := w.GetImage().GetId()
	b, err := p.readBaked(id)
	switch {
	case err != nil:
		return nil, host.Unknown("cannot read image "+id+": %w", err)
	case !proto.Equal(b.Os, w.GetOs()):
		return nil, provider.Errorf(provider.Invalid, "image %s is of %s %s", id, b.Os.GetDistribution(), b.Os.GetRelease())
	}
	w = proto.CloneOf(w)
	w.Image = b.Image
	offer, err := p.Resolve(ctx, w)
	for _, c := range offer.GetChoices() {
		c.Image, c.ImageName = id, id
	}
	return offer, err
}

// linkBaked gives a new machine its link to a baked image, and returns what it boots from.
func (p *Provider) linkBaked(id, dir string) (image.Image, error) {
	b, err := p.readBaked(id)
	if err != nil {
		return image.Image{}, err
	}
	i := b.Base
	i.Path, i.Format, i.Size = filepath.Join(dir, backingFile), "qcow2", b.Size
	return i, os.Link(filepath.Join(p.imageDir(id), rootDisk), i.Path)
}

// imageAPI implements driver.ImageAPI.
type imageAPI struct{ *Provider }

func (p imageAPI) Get(_ context.Context, id string) (none driver.Image, _ error) {
	path := p.imageDir(id)
	if path == "" {
		return none, nil
	}
	dir, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return none, provider.Errorf(provider.NotFound, "there is no image %s", id)
	} else if err != nil {
		return none, err
	}
	b, err := p.readBaked(id)
	if err != nil && provider.KindOf(err) != provider.Invalid {
		return none, host.Unknown("cannot read image "+id+": %w", err)
	}
	tags := provider.Capture{MachineID: filepath.Base(path), Key: b.Key}.Tags("")
	out := driver.Image{ID: id, Name: id, Tags: tags, Created: cmp.Or(b.Created, dir.ModTime()), Ready: err == nil}
	if disk, err := os.Stat(filepath.Join(path, rootDisk)); err == nil {
		out.Bytes = disk.Size()
	}
	return out, nil
}

// Begin creates the whole image at once, even after an interrupted call.
func (p imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	machine := request.MachineID
	if !host.ValidID(machine) {
		return none, provider.Errorf(provider.Invalid, "there cannot be a machine %q", machine)
	}
	lock, err := p.Machines.Lock(ctx, machine)
	if err != nil {
		return none, host.Unknown("cannot lock machine "+machine+": %w", err)
	}
	defer func() { _ = lock.Remove() }() // a leftover lock file is harmless
	b, err := p.readBaked(provider.ImageName(machine))
	if b.Key == "" && provider.KindOf(err) == provider.Invalid {
		err = p.capture(ctx, request)
	}
	if err != nil {
		return none, host.Unknown("cannot make an image of machine "+machine+": %w", err)
	}
	return p.Get(ctx, provider.ImageName(machine))
}

// capture makes the image of a machine whose QEMU has exited. The caller holds the machine's lock.
func (p *Provider) capture(ctx context.Context, request provider.Capture) error {
	r, stage, err := p.readRecord(request.MachineID)
	switch {
	case err != nil:
		return err
	case stage != ended:
		return driver.ErrNotOff
	case !r.Machine.ForImage:
		return provider.Errorf(provider.Invalid, "machine %s was not launched for an image", request.MachineID)
	case r.Process.FromEarlierBoot():
		return provider.Errorf(provider.Invalid, "the host has rebooted, so the disk of machine %s may be incomplete", request.MachineID)
	}
	launch, err := p.Machines.Request(request.MachineID)
	if err != nil {
		return err
	}
	base, err := os.Stat(r.Machine.Image.Path)
	if err != nil {
		return err
	}
	b := bakedRecord{
		Key: request.Key, Created: time.Now(), Os: launch.GetOs(), Image: launch.GetImage(), Base: r.Machine.Image, BaseModified: base.ModTime(),
	}
	disk := filepath.Join(p.Machines.Path(request.MachineID), rootDisk)
	dir := p.imageDir(provider.ImageName(request.MachineID))
	if b.Size, err = image.Size(ctx, disk); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	if err := errors.Join(files.Sync(disk), os.Link(disk, filepath.Join(dir, rootDisk)), files.Sync(dir)); err != nil {
		return err
	}
	return files.WriteJSON(filepath.Join(dir, imageFile), b)
}

// List returns all images if machineID is "". For a single machine it returns nothing, so that the driver calls Begin, which looks for
// the image under the lock.
func (p imageAPI) List(ctx context.Context, machineID string) (all []driver.Image, _ error) {
	if machineID != "" {
		return nil, nil
	}
	entries, err := os.ReadDir(filepath.Join(p.config.DataDir, imagesDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, host.Unknown("cannot list images: %w", err)
	}
	for _, e := range entries {
		switch i, err := p.Get(ctx, provider.ImageName(e.Name())); {
		case err == nil:
			all = append(all, i)
		case provider.KindOf(err) != provider.NotFound:
			return nil, host.Unknown("cannot list images: %w", err)
		}
	}
	return all, nil
}

// Delete deletes an image. It returns Held while machines have hard links to the image, because deleting it would free no space.
func (p imageAPI) Delete(ctx context.Context, i driver.Image) error {
	id, dir := i.ID, p.imageDir(i.ID)
	lock, err := p.Machines.Lock(ctx, filepath.Base(dir))
	if err != nil {
		return host.Unknown("cannot delete image "+id+": %w", err)
	}
	defer func() { _ = lock.Remove() }() // a leftover lock file is harmless
	var disk syscall.Stat_t
	if syscall.Stat(filepath.Join(dir, rootDisk), &disk) == nil && disk.Nlink > 1 {
		return provider.Unfinished(time.Minute, "image %s is part of the root disk of %d machines", id, disk.Nlink-1)
	}
	if err := os.RemoveAll(filepath.Join(dir, imageFile)); err != nil {
		return host.Unknown("cannot delete image "+id+": %w", err)
	}
	return host.Unknown("cannot delete image "+id+": %w", os.RemoveAll(dir))
}
