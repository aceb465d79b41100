package local

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
	"github.com/provisionr/provisionr/server/provider/local/container"
)

const (
	imageFile = "image.json"
	// imageLock is held while a machine comes to depend on an image, or an image is made or deleted. It is no machine's id.
	imageLock = ".images"
)

// image is the record of an image. The image has the id of the machine that it was made from, and is that machine's upper layer.
type image struct {
	Key     string
	Created time.Time
	// Lower is the root file system that the layer lies on.
	Lower string
}

func (p *Provider) imagesDir() string         { return filepath.Join(p.config.DataDir, "images") }
func (p *Provider) imageDir(id string) string { return filepath.Join(p.imagesDir(), id) }

// layer returns the layer of an image, or none for "". Its files keep the ids that they had in the baking machine.
func (p *Provider) layer(id string) container.Layer {
	if id == "" {
		return container.Layer{}
	}
	return container.Layer{Dir: container.Upper(p.imageDir(id)), IDBase: host.IDBase(id)}
}

// image describes an image. It is not ready while it is made or deleted, or once its release has another root file system.
func (p *Provider) image(id string) driver.Image {
	var record image
	out := driver.Image{ID: id, Name: provider.ImageName(id), Tags: map[string]string{provider.TagBaker: id}}
	if !host.ValidID(id) || files.ReadJSON(filepath.Join(p.imageDir(id), imageFile), &record) != nil {
		return out
	}
	_, missing := os.Stat(p.layer(id).Dir)
	out.Tags[provider.TagImage], out.Created = record.Key, record.Created
	out.Ready = missing == nil && p.Archive.IsContainer(record.Lower)
	return out
}

// checkImage returns Invalid unless id is empty or names an image that is ready.
func (p *Provider) checkImage(id string) error {
	if id == "" || p.image(id).Ready {
		return nil
	}
	return provider.Errorf(provider.Invalid, "there is no image %q that machines can boot from", id)
}

// imageAPI implements driver.ImageAPI.
type imageAPI struct{ *Provider }

// Begin finishes the image, also after an interrupted call. The machine gives up its layer, and cannot be started again.
func (p imageAPI) Begin(ctx context.Context, c provider.Capture) (none driver.Image, _ error) {
	id := c.MachineID
	lock, err := p.Machines.Lock(ctx, imageLock)
	if err != nil {
		return none, host.Unknown("cannot capture machine "+id+": %w", err)
	}
	defer lock.Release()
	if made := p.image(id); made.Ready {
		return made, nil
	}
	if !host.ValidID(id) {
		return none, provider.Errorf(provider.Invalid, "there cannot be a machine %q", id)
	}
	request, err := p.Machines.Request(id)
	if errors.Is(err, fs.ErrNotExist) {
		return none, driver.ErrNotOff
	}
	recorded, alive, unread := p.recorded(id)
	switch err := errors.Join(err, unread); {
	case err != nil:
		return none, host.Unknown("cannot capture machine "+id+": %w", err)
	case request.GetChoice().GetImage() != "":
		return none, provider.Errorf(provider.Invalid, "cannot capture machine %s: it runs from an image", id)
	case alive || recorded.On:
		return none, driver.ErrNotOff
	}
	if err := p.takeLayer(id, image{Key: c.Key, Created: time.Now(), Lower: recorded.Lower}); err != nil {
		return none, host.Unknown("cannot capture machine "+id+": %w", err)
	}
	return p.image(id), p.checkImage(id)
}

// takeLayer moves a machine's layer into an image, after its unsynced writes have reached the disk.
func (p *Provider) takeLayer(id string, record image) error {
	if err := os.MkdirAll(p.imageDir(id), 0o700); err != nil {
		return err
	}
	if err := files.WriteJSON(filepath.Join(p.imageDir(id), imageFile), record); err != nil {
		return err
	}
	if err := files.SyncAll(p.machineDir(id)); err != nil {
		return err
	}
	return errors.Join(os.Rename(container.Upper(p.machineDir(id)), p.layer(id).Dir), files.Sync(p.imageDir(id)))
}

// List leaves a machine's image to Begin, which looks under the lock.
func (p imageAPI) List(_ context.Context, machineID string) (images []driver.Image, err error) {
	if machineID != "" {
		return nil, nil
	}
	entries, err := os.ReadDir(p.imagesDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, host.Unknown("cannot list images: %w", err)
	}
	for _, e := range entries {
		images = append(images, p.image(e.Name()))
	}
	return images, nil
}

func (p imageAPI) Get(_ context.Context, id string) (driver.Image, error) {
	if !host.ValidID(id) {
		return driver.Image{}, nil
	}
	return p.image(id), nil
}

func (p imageAPI) Delete(ctx context.Context, i driver.Image) error {
	id := i.ID
	lock, err := p.Machines.Lock(ctx, imageLock)
	if err != nil {
		return host.Unknown("cannot delete image "+id+": %w", err)
	}
	defer lock.Release()
	machines, err := p.Machines.IDs()
	if err != nil {
		return host.Unknown("cannot delete image "+id+": %w", err)
	}
	for _, machine := range machines {
		request, err := p.Machines.Request(machine)
		if unreadable := err != nil && !errors.Is(err, fs.ErrNotExist); unreadable || request.GetChoice().GetImage() == id {
			return &provider.Error{Kind: provider.Held, Message: "machine " + machine + " runs from image " + id, After: time.Second}
		}
	}
	// The record goes first, so that a partly deleted image is not ready.
	for _, path := range []string{filepath.Join(p.imageDir(id), imageFile), p.imageDir(id)} {
		if err := os.RemoveAll(path); err != nil {
			return host.Unknown("cannot delete image "+id+": %w", err)
		}
	}
	return nil
}

// commit makes a machine's directory, which keeps its image from being deleted.
func (p *Provider) commit(ctx context.Context, request *provisionrv1.LaunchRequest) error {
	if id := request.GetChoice().GetImage(); id != "" {
		lock, err := p.Machines.Lock(ctx, imageLock)
		if err != nil {
			return err
		}
		defer lock.Release()
		if err := p.checkImage(id); err != nil {
			return err
		}
	}
	return p.Machines.Commit(request)
}

// Cleanup removes all that the provider has on this host, including its images.
func (p *Provider) Cleanup(ctx context.Context) error {
	if err := p.Host.Cleanup(ctx); err != nil {
		return err
	}
	err := errors.Join(os.RemoveAll(p.imagesDir()), os.RemoveAll(p.backupsDir()))
	_ = os.Remove(p.config.DataDir) // This fails if the directory holds other files.
	return err
}
