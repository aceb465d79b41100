package openstack

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// imagePoll is how often an unfinished image is worth asking about.
const imagePoll = 10 * time.Second

// capturable keeps the flavors with the least disk, which becomes the image's min_disk. It refuses root volumes: their image is only a
// reference to a snapshot in Cinder, which Nova does not mark and which many back ends cannot delete while volumes descend from it.
func capturable(all []driver.Type) ([]driver.Type, error) {
	if slices.ContainsFunc(all, func(t driver.Type) bool { return t.Extra[extraRootGib] != "" }) {
		return nil, provider.Errorf(provider.Invalid, "openstack: no image is baked for machines that may boot from a volume: "+
			"name flavors that have a disk and remove hardware.rootDisk.type, or set bake to false")
	}
	return driver.SmallestDisks(all), nil
}

// imageAPI implements driver.ImageAPI.
type imageAPI struct{ *session }

func (p *Provider) openImages(ctx context.Context) (driver.ImageAPI, error) {
	s, err := p.open(ctx)
	return imageAPI{s}, provider.Uncertain(err)
}

func (a imageAPI) imageOf(i images.Image) driver.Image {
	image := driver.Image{
		ID: i.ID, Name: i.Name, Tags: map[string]string{}, Elsewhere: a.project != "" && i.Owner != a.project,
		Created: i.CreatedAt, Bytes: i.SizeBytes, Ready: i.Status == images.ImageStatusActive, Status: string(i.Status),
	}
	image.Busy = !image.Ready && i.Status != images.ImageStatusKilled && i.Status != images.ImageStatusDeactivated
	for key, value := range i.Properties {
		image.Tags[key], _ = value.(string)
	}
	return image
}

// ofCluster lists images by a property, which images.ListOpts cannot.
type ofCluster string

func (c ofCluster) ToImageListQuery() (string, error) {
	return "?" + url.Values{keyCluster: {string(c)}, "limit": {strconv.Itoa(listPage)}}.Encode(), nil
}

func (a imageAPI) List(ctx context.Context, _ string) (all []driver.Image, _ error) {
	found, err := pages(ctx, images.List(a.image, ofCluster(a.cluster)), images.ExtractImages)
	for _, i := range found {
		// Another project could share one with the same name and properties.
		if image := a.imageOf(i); !image.Elsewhere {
			all = append(all, image)
		}
	}
	return all, fail(err, "listing images")
}

// Begin has no token, but Nova creates the image's record before it answers, and refuses a second request while it works. It deletes an
// image that has failed, so that one is begun again.
func (a imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	there, err := a.find(ctx, request.MachineID)
	if err != nil {
		return none, provider.Uncertain(err)
	}
	server, _ := there.main()
	switch {
	case server == nil || server.Status != "SHUTOFF":
		return none, driver.ErrNotOff
	case len(server.Image) == 0 || len(server.AttachedVolumes) > 0:
		return none, provider.Errorf(provider.Invalid, "openstack: machine %s has volumes, of which no image is made", request.MachineID)
	}
	// Labels are left out: Glance gives properties such as owner and visibility a meaning.
	request.Labels = nil
	name := provider.ImageName(request.MachineID)
	err = servers.CreateImage(ctx, a.compute, server.ID, servers.CreateImageOpts{Name: name, Metadata: request.Tags(a.cluster)}).Err
	if code(err) == http.StatusConflict {
		return none, nil
	}
	return none, fail(err, "creating image "+name)
}

func (a imageAPI) Get(ctx context.Context, id string) (driver.Image, error) {
	found, err := images.Get(ctx, a.image, url.PathEscape(id)).Extract()
	if err != nil {
		return driver.Image{}, fail(err, "looking at image "+id)
	}
	return a.imageOf(*found), nil
}

func (a imageAPI) Delete(ctx context.Context, image driver.Image) error {
	err := images.Delete(ctx, a.image, image.ID).ExtractErr()
	if code(err) == http.StatusConflict { // On Ceph, servers' disks are clones of their image.
		return provider.Unfinished(time.Minute, "openstack: servers still use image %s", image.ID)
	}
	return fail(err, "deleting image "+image.ID)
}
