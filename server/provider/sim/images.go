package sim

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// bakedImage is an image of a machine. Making it takes as long as a boot.
type bakedImage struct {
	tags map[string]string
	// source is the launch request of the machine that the image was made from.
	source         *provisionrv1.LaunchRequest
	created, ready time.Time
}

func (b *bakedImage) describe() driver.Image {
	name, busy := provider.ImageName(b.source.GetMachineId()), time.Now().Before(b.ready)
	return driver.Image{
		ID: name, Name: name, Tags: b.tags, Created: b.created, Ready: !busy, Busy: busy,
		Bytes: int64(cmp.Or(b.source.GetHardware().GetDiskGib(), 8)) << 30,
	}
}

// Images returns the baked images of all clusters, sorted by ID.
func (c *Cloud) Images() (all []*provisionrv1.BakedImage) {
	c.lock()
	defer c.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.baked)) {
		i := c.baked[id].describe()
		all = append(all, i.Own(i.Tags[provider.TagCluster]))
	}
	return all
}

// checkBaked returns Invalid unless machines of an architecture can boot from a baked image.
func (c *Cloud) checkBaked(id, architecture string) error {
	b := c.baked[id]
	if b == nil || time.Now().Before(b.ready) {
		return provider.Errorf(provider.Invalid, "there is no image %q that is ready", id)
	}
	if imageArch := b.source.GetChoice().GetArchitecture(); imageArch != architecture {
		return provider.Errorf(provider.Invalid, "image %s is for %s, not %s", id, imageArch, architecture)
	}
	return nil
}

// imageAPI implements driver.ImageAPI.
type imageAPI struct{ *Provider }

func (p imageAPI) Begin(ctx context.Context, r provider.Capture) (image driver.Image, err error) {
	c, id := p.cloud, provider.ImageName(r.MachineID)
	err = p.call(ctx, opCapture, r.MachineID, func() error {
		instances := c.instancesOf(machineKey{p.cluster, r.MachineID})
		if len(instances) == 0 || instances[0].State != provider.Stopped {
			return driver.ErrNotOff
		}
		if now := time.Now(); c.baked[id] == nil {
			c.baked[id] = &bakedImage{tags: r.Tags(p.cluster), source: instances[0].Request, created: now, ready: now.Add(c.BootTime)}
		}
		image = c.baked[id].describe()
		return nil
	})
	return image, err
}

func (p imageAPI) List(ctx context.Context, machineID string) (all []driver.Image, err error) {
	err = p.call(ctx, opImages, machineID, func() error {
		for _, b := range p.cloud.baked {
			all = append(all, b.describe())
		}
		return nil
	})
	return all, err
}

func (p imageAPI) Get(ctx context.Context, id string) (image driver.Image, err error) {
	err = p.call(ctx, opImages, "", func() error {
		if b := p.cloud.baked[id]; b != nil {
			image = b.describe()
		} else if provider.IsBaked(id) {
			return provider.Errorf(provider.NotFound, "there is no image %s", id)
		}
		return nil
	})
	return image, err
}

func (p imageAPI) Delete(ctx context.Context, image driver.Image) error {
	return p.call(ctx, opDeleteImage, "", func() error {
		delete(p.cloud.baked, image.ID)
		return nil
	})
}
