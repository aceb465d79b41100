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

// imagePoll is the polling interval for an unfinished image.
const imagePoll = 10 * time.Second

// flavorsForBaking returns the flavors with the smallest disk, because the captured server's disk size becomes the image's min_disk.
//
// It returns Invalid if any flavor boots from a volume. The image of such a server only refers to a Cinder snapshot, which Nova does
// not mark as ours, and which many storage back ends cannot delete while volumes created from it exist.
func flavorsForBaking(all []driver.Type) ([]driver.Type, error) {
	if slices.ContainsFunc(all, func(t driver.Type) bool { return t.Extra[extraRootGib] != "" }) {
		return nil, provider.Errorf(provider.Invalid, "openstack: no image is baked for machines that may boot from a volume: "+
			"name flavors that have a disk and remove hardware.rootDisk.type, or set bake to false")
	}
	return driver.SmallestDisks(all), nil
}

// imageAPI implements driver.ImageAPI. It stores baked images, which are captured from a configured machine, in Glance.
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

// clusterImageQuery is a cluster ID that acts as a filter on the images' cluster property. images.ListOpts cannot filter by property.
type clusterImageQuery string

func (c clusterImageQuery) ToImageListQuery() (string, error) {
	return "?" + url.Values{keyCluster: {string(c)}, "limit": {strconv.Itoa(listPage)}}.Encode(), nil
}

func (a imageAPI) List(ctx context.Context, _ string) (all []driver.Image, _ error) {
	found, err := allPages(ctx, images.List(a.image, clusterImageQuery(a.cluster)), images.ExtractImages)
	for _, i := range found {
		// Skip images that other projects share with this project, because they could have the same name and properties.
		if image := a.imageOf(i); !image.Elsewhere {
			all = append(all, image)
		}
	}
	return all, classify(err, "listing images")
}

// Begin starts capturing a powered-off server. Retries are safe without an idempotency token, because Nova creates the image's record
// before it responds, and rejects a second request while it is working. Nova deletes an image that has failed, so the capture then
// starts again.
func (a imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	resources, err := a.findResources(ctx, request.MachineID)
	if err != nil {
		return none, provider.Uncertain(err)
	}
	server, _ := resources.primary()
	switch {
	case server == nil || server.Status != "SHUTOFF":
		return none, driver.ErrNotOff
	case len(server.Image) == 0 || len(server.AttachedVolumes) > 0:
		return none, provider.Errorf(provider.Invalid, "openstack: machine %s has volumes, of which no image is made", request.MachineID)
	}
	// Omit the user's labels, because Glance would interpret keys such as owner and visibility.
	request.Labels = nil
	name := provider.ImageName(request.MachineID)
	err = servers.CreateImage(ctx, a.compute, server.ID, servers.CreateImageOpts{Name: name, Metadata: request.Tags(a.cluster)}).Err
	if statusCode(err) == http.StatusConflict {
		return none, nil
	}
	return none, classify(err, "creating image "+name)
}

func (a imageAPI) Get(ctx context.Context, id string) (driver.Image, error) {
	found, err := images.Get(ctx, a.image, url.PathEscape(id)).Extract()
	if err != nil {
		return driver.Image{}, classify(err, "looking at image "+id)
	}
	return a.imageOf(*found), nil
}

func (a imageAPI) Delete(ctx context.Context, image driver.Image) error {
	err := images.Delete(ctx, a.image, image.ID).ExtractErr()
	if statusCode(err) == http.StatusConflict { // On Ceph, servers' disks are clones of their image.
		return provider.Unfinished(time.Minute, "openstack: servers still use image %s", image.ID)
	}
	return classify(err, "deleting image "+image.ID)
}
