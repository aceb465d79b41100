package hetzner

import (
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// imagePoll makes the wait for a snapshot cost 240 calls an hour at most.
const imagePoll = 30 * time.Second

// baked describes a snapshot of this provider, or returns nil.
func (p *Provider) baked(i schema.Image) *provisionrv1.BakedImage {
	own := provider.OwnImage(p.cluster, i.Description, func(key string) string { return i.Labels[key] })
	if own == nil || !p.owns(i.Labels) {
		return nil
	}
	own.Id, own.Ready = idText(i.ID), i.Status == string(hcloud.ImageStatusAvailable)
	if i.Created != nil {
		own.Created = timestamppb.New(*i.Created)
	}
	if i.ImageSize != nil {
		own.SizeGib = uint32(math.Ceil(float64(*i.ImageSize)))
	}
	return own
}

// snapshots returns the images of a machine, or all for "", oldest first.
func (p *Provider) snapshots(ctx context.Context, machineID string) (all []*provisionrv1.BakedImage, _ error) {
	found, err := owned(ctx, p, "images", labels{provider.TagBaker: machineID}, func(i schema.Image) (int64, labels) { return i.ID, i.Labels })
	for _, i := range found {
		if own := p.baked(i); own != nil {
			all = append(all, own)
		}
	}
	return all, err
}

// Capture implements provider.Imager. Snapshots have no unique names, but one is listed from the start, and locks its server until it
// is finished.
func (p *Provider) Capture(ctx context.Context, request provider.Capture) (*provisionrv1.BakedImage, error) {
	if request.MachineID == "" {
		return nil, invalid("the call names no machine")
	}
	unfinished := provider.Unfinished(imagePoll, "hetzner: the snapshot of machine %s is being made", request.MachineID)
	switch made, err := p.snapshots(ctx, request.MachineID); {
	case err != nil:
		return nil, err
	case len(made) > 0 && made[0].GetReady():
		p.cache.Clear() // Its list of images lacks this one.
		return made[0], nil
	case len(made) > 0:
		return nil, unfinished
	}
	server, err := p.InstanceOf(ctx, request.MachineID, request.ProviderID)
	if unlessAbsent(err) != nil {
		return nil, err
	}
	if server.Status != string(hcloud.ServerStatusOff) {
		return nil, provider.Unfinished(imagePoll, "hetzner: machine %s has not powered off", request.MachineID)
	}
	request.Labels = usersLabels(request.Labels)
	tags := request.Tags(p.cluster)
	tags[tagRegion] = p.region
	_, err = p.call(ctx, http.MethodPost, pathOf("servers", server.ID)+"/actions/create_image", schema.ServerActionCreateImageRequest{
		Type: new(string(hcloud.ImageTypeSnapshot)), Description: new(provider.ImageName(request.MachineID)), Labels: &tags,
	}, nil)
	if err != nil && !hcloud.IsError(err, hcloud.ErrorCodeLocked) {
		return nil, err
	}
	return nil, unfinished
}

// Images implements provider.Imager.
func (p *Provider) Images(ctx context.Context) ([]*provisionrv1.BakedImage, error) {
	return p.snapshots(ctx, "")
}

// DeleteImage implements provider.Imager.
func (p *Provider) DeleteImage(ctx context.Context, id string) error {
	foreign := invalid("this cluster did not make image %s", id)
	n, err := strconv.ParseInt(id, 10, 64)
	if err != nil {
		return foreign
	}
	defer p.cache.Clear()
	var found schema.ImageGetResponse
	switch _, err := p.call(ctx, http.MethodGet, pathOf("images", n), nil, &found); {
	case err != nil, found.Image.Deleted != nil:
		return unlessAbsent(err)
	case p.baked(found.Image) == nil:
		return foreign
	}
	_, err = p.call(ctx, http.MethodDelete, pathOf("images", n), nil, nil)
	if hcloud.IsError(err, hcloud.ErrorCodeLocked) {
		return provider.Unfinished(imagePoll, "hetzner: snapshot %s is being made", id)
	}
	return provider.Uncertain(unlessAbsent(err))
}

// smallestDisks keeps the types with the least root disk. A snapshot needs a disk as large as its server's, so it then fits all types.
func smallestDisks(picked []provider.MachineType, all []schema.ServerType) (smallest []provider.MachineType) {
	disks, least := map[string]int{}, math.MaxInt
	for _, t := range all {
		disks[t.Name] = t.Disk
	}
	for _, t := range picked {
		least = min(least, disks[t.Name])
	}
	for _, t := range picked {
		if disks[t.Name] == least {
			smallest = append(smallest, t)
		}
	}
	return smallest
}
