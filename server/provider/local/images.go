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
	// imageLock names the lock that is held while an image is created or deleted, or a machine that uses an image is created. It is
	// stored with the machines' locks; the dot keeps it from clashing with a machine id.
	imageLock = ".images"
)

// imageRecord is the content of a baked image's image.json. The image itself is the upper overlay layer of the machine that it was
// captured from, and has that machine's id.
type imageRecord struct {
	Key     string
	Created time.Time
	// Lower is the path of the root file system below the layer.
	Lower string
}

func (p *Provider) imagesDir() string         { return filepath.Join(p.config.DataDir, "images") }
func (p *Provider) imageDir(id string) string { return filepath.Join(p.imagesDir(), id) }

// layer returns the overlay layer of an image, or the zero Layer for "". Its files keep the user and group ids of the source machine.
func (p *Provider) layer(id string) container.Layer {
	if id == "" {
		return container.Layer{}
	}
	return container.Layer{Dir: container.Upper(p.imageDir(id)), IDBase: host.IDBase(id)}
}

// image describes an image. The image is not ready while it is being created or deleted, or once the root file system below it is
// outdated.
func (p *Provider) image(id string) driver.Image {
	var record imageRecord
	out := driver.Image{ID: id, Name: provider.ImageName(id), Tags: map[string]string{provider.TagBaker: id}}
	if !host.ValidID(id) || files.ReadJSON(filepath.Join(p.imageDir(id), imageFile), &record) != nil {
		return out
	}
	_, statErr := os.Stat(p.layer(id).Dir)
	out.Tags[provider.TagImage], out.Created = record.Key, record.Created
	out.Ready = statErr == nil && p.Archive.IsContainer(record.Lower)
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

// Begin creates the whole image at once, even after an interrupted call. It moves the machine's upper layer into the image, so the
// machine cannot be started again.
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
	recorded, alive, stateErr := p.readState(id)
	switch err := errors.Join(err, stateErr); {
	case err != nil:
		return none, host.Unknown("cannot capture machine "+id+": %w", err)
	case request.GetChoice().GetImage() != "":
		return none, provider.Errorf(provider.Invalid, "cannot capture machine %s: it runs from an image", id)
	case alive || recorded.On:
		return none, driver.ErrNotOff
	}
	if err := p.takeLayer(id, imageRecord{Key: c.Key, Created: time.Now(), Lower: recorded.Lower}); err != nil {
		return none, host.Unknown("cannot capture machine "+id+": %w", err)
	}
	return p.image(id), p.checkImage(id)
}

// takeLayer moves a machine's layer into an image, after its unsynced writes have reached the disk.
func (p *Provider) takeLayer(id string, record imageRecord) error {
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

// List returns all images if machineID is "". For a single machine it returns nothing, so that the driver calls Begin, which looks for
// the image under the lock.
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
	// Remove the record first, so that a partly deleted image is not reported as ready.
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

// Cleanup removes everything that the provider has on this host, including its images and backups.
func (p *Provider) Cleanup(ctx context.Context) error {
	if err := p.Host.Cleanup(ctx); err != nil {
		return err
	}
	err := errors.Join(os.RemoveAll(p.imagesDir()), os.RemoveAll(p.backupsDir()))
	_ = os.Remove(p.config.DataDir) // This fails if the directory holds other files.
	return err
}
