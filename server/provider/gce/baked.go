package gce

import (
	"context"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// regionLabel keeps the images of a cluster's providers apart, because images belong to the whole project.
	regionLabel = "provisionr-region"
	// imagePoll is how often an unfinished image is worth asking about. One takes a minute or two.
	imagePoll = 10 * time.Second
)

// baked describes an image of this provider, or returns nil.
func (p *Provider) baked(i *compute.Image) *provisionrv1.BakedImage {
	own := provider.OwnImage(p.cluster, i.Name, func(key string) string { return i.Labels[key] })
	if own == nil || i.Labels[regionLabel] != p.region {
		return nil
	}
	own.Id, own.Ready, own.SizeGib = path(i.SelfLink), i.Status == "READY", uint32((i.ArchiveSizeBytes+1<<30-1)>>30)
	if created, err := time.Parse(time.RFC3339, i.CreationTimestamp); err == nil {
		own.Created = timestamppb.New(created)
	}
	return own
}

// Capture implements provider.Imager.
func (p *Provider) Capture(ctx context.Context, request provider.Capture) (*provisionrv1.BakedImage, error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	name := provider.ImageName(request.MachineID)
	i, err := api.Images.Get(p.project, name).Context(ctx).Do()
	switch {
	case absent(err, name):
		return nil, p.beginImage(ctx, api, name, request)
	case err != nil:
		return nil, inconclusive(p.classify("look for image "+name, err))
	case p.baked(i) == nil:
		return nil, provider.Errorf(provider.Invalid, "gce: an image %s exists that is not ours", name)
	case i.Status == "PENDING":
		return nil, provider.Unfinished(imagePoll, "gce: image %s is being made", name)
	case i.Status != "READY":
		return nil, provider.Errorf(provider.Invalid, "gce: image %s has the status %s", name, i.Status)
	}
	return p.baked(i), nil
}

// beginImage starts the image of a stopped instance, and returns Held unless that fails. An operation that fails may leave no image.
// Then the request id of the next call gets that operation, with the reason.
func (p *Provider) beginImage(ctx context.Context, api *compute.Service, name string, request provider.Capture) error {
	zone, instance, ok := splitID(request.ProviderID)
	if !ok || !p.inRegion(zone) {
		return provider.Errorf(provider.Invalid, "gce: %q is not an instance in region %s", request.ProviderID, p.region)
	}
	i, err := api.Instances.Get(p.project, zone, instance).Fields("status,labels,disks").Context(ctx).Do()
	switch {
	case err != nil && !absent(err, instance):
		return inconclusive(p.classify("look for instance "+instance, err))
	case err != nil, i.Status != "TERMINATED":
		return provider.Unfinished(imagePoll, "gce: machine %s has not powered off", request.MachineID)
	case i.Labels[clusterLabel] != p.cluster || i.Labels[machineLabel] != request.MachineID || len(i.Disks) == 0:
		return provider.Errorf(provider.Invalid, "gce: instance %s is not machine %s", instance, request.MachineID)
	}
	// Licences, architecture and guest features come from the disk. There is no family, so none can resolve to the image.
	image := &compute.Image{Name: name, SourceDisk: i.Disks[0].Source, StorageLocations: []string{p.region}, Labels: map[string]string{}}
	for key, value := range request.Labels {
		image.Labels[labelKey(key)] = labelValue(value)
	}
	image.Labels = provider.Capture{MachineID: request.MachineID, Key: request.Key, Labels: image.Labels}.Tags(p.cluster)
	image.Labels[regionLabel] = p.region
	if key := i.Disks[0].DiskEncryptionKey; key != nil && key.KmsKeyName != "" {
		unversioned, _, _ := strings.Cut(key.KmsKeyName, "/cryptoKeyVersions/")
		image.ImageEncryptionKey = &compute.CustomerEncryptionKey{KmsKeyName: unversioned}
	}
	verb := "create image " + name
	o, err := api.Images.Insert(p.project, image).RequestId(requestID(p.cluster, name)).Context(ctx).Do()
	switch {
	case err != nil && !conflict(err):
		return p.classify(verb, err)
	case err == nil && o.Status == "DONE" && !alreadyExists(o) && operationError(verb, o) != nil:
		return provider.Errorf(provider.Invalid, "%w", operationError(verb, o))
	}
	return provider.Unfinished(imagePoll, "gce: image %s is being made", name)
}

// Images implements provider.Imager.
func (p *Provider) Images(ctx context.Context) (all []*provisionrv1.BakedImage, _ error) {
	api, err := p.api(ctx)
	if err != nil {
		return nil, err
	}
	found, err := p.images(ctx, api, p.project, "labels."+clusterLabel+"="+p.cluster)
	if err != nil {
		return nil, inconclusive(p.classify("list baked images", err))
	}
	for _, i := range found {
		if own := p.baked(i); own != nil {
			all = append(all, own)
		}
	}
	return all, nil
}

// DeleteImage implements provider.Imager.
func (p *Provider) DeleteImage(ctx context.Context, id string) error {
	foreign := provider.Errorf(provider.Invalid, "gce: this cluster did not make image %s", id)
	name, verb := base(id), "delete image "+base(id)
	if !provider.IsBaked(name) {
		return foreign
	}
	api, err := p.api(ctx)
	if err != nil {
		return err
	}
	defer p.cache.Clear()
	i, err := api.Images.Get(p.project, name).Context(ctx).Do()
	switch {
	case absent(err, name):
		return nil
	case err != nil:
		return inconclusive(p.classify(verb, err))
	case p.baked(i).GetId() != id:
		return foreign
	case i.Status == "PENDING", i.Status == "DELETING":
		return provider.Unfinished(imagePoll, "gce: image %s has the status %s", name, i.Status)
	}
	o, err := api.Images.Delete(p.project, name).Context(ctx).Do()
	switch {
	case absent(err, name):
		return nil
	case err != nil:
		return inconclusive(p.classify(verb, err))
	}
	return inconclusive(p.awaitSuccess(ctx, api, verb, "", o))
}
