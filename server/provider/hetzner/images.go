package hetzner

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// imagePoll is the polling interval for an unfinished snapshot. Polling uses at most 240 API calls an hour.
const imagePoll = 30 * time.Second

// imageAPI implements driver.ImageAPI. It stores baked images, which are captured from a configured machine, as Hetzner snapshots.
type imageAPI struct{ *Provider }

func (p *Provider) openImages(context.Context) (driver.ImageAPI, error) { return imageAPI{p}, nil }

func (p imageAPI) imageOf(i schema.Image) driver.Image {
	ready := i.Status == string(hcloud.ImageStatusAvailable)
	return driver.Image{
		ID: idText(i.ID), Name: i.Description, Tags: i.Labels, Elsewhere: !p.owns(i.Labels),
		Created: *cmp.Or(i.Created, new(time.Time)), Bytes: int64(*cmp.Or(i.ImageSize, new(float32)) * (1 << 30)),
		Ready: ready, Busy: !ready,
	}
}

func (p imageAPI) List(ctx context.Context, machineID string) (all []driver.Image, _ error) {
	found, err := listOwned(ctx, p.Provider, "images", labels{provider.TagBaker: machineID},
		func(i schema.Image) (int64, labels) { return i.ID, i.Labels })
	for _, i := range found {
		all = append(all, p.imageOf(i))
	}
	return all, err
}

// Begin starts a snapshot of a powered-off server. Retries cannot create duplicates although names are not unique, because a snapshot
// is listed immediately and locks its server until it is finished.
func (p imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	server, err := p.InstanceOf(ctx, request.MachineID, request.ProviderID)
	if ignoreNotFound(err) != nil {
		return none, err
	}
	if server.Status != string(hcloud.ServerStatusOff) {
		return none, driver.ErrNotOff
	}
	request.Labels = userLabels(request.Labels)
	tags := request.Tags(p.cluster)
	tags[tagRegion] = p.region
	_, err = p.call(ctx, http.MethodPost, pathOf("servers", server.ID)+"/actions/create_image", schema.ServerActionCreateImageRequest{
		Type: new(string(hcloud.ImageTypeSnapshot)), Description: new(provider.ImageName(request.MachineID)), Labels: &tags,
	}, nil)
	if hcloud.IsError(err, hcloud.ErrorCodeLocked) {
		return none, nil
	}
	return none, err
}

func (p imageAPI) Get(ctx context.Context, id string) (none driver.Image, _ error) {
	n, err := strconv.ParseInt(id, 10, 64)
	if err != nil {
		return none, nil
	}
	var found schema.ImageGetResponse
	_, err = p.call(ctx, http.MethodGet, pathOf("images", n), nil, &found)
	if found.Image.Deleted != nil {
		return none, provider.Errorf(provider.NotFound, "hetzner: image %s is deleted", id)
	}
	return p.imageOf(found.Image), err
}

func (p imageAPI) Delete(ctx context.Context, image driver.Image) error {
	_, err := p.call(ctx, http.MethodDelete, "/images/"+image.ID, nil, nil)
	if hcloud.IsError(err, hcloud.ErrorCodeLocked) {
		return provider.Unfinished(imagePoll, "hetzner: snapshot %s is locked", image.ID)
	}
	return err
}
