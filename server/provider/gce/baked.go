package gce

import (
	"context"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// regionLabel keeps the images of a cluster's providers apart, because images belong to the whole project.
	regionLabel = "provisionr-region"
	// imagePoll is how often an unfinished image is worth asking about. One takes a minute or two.
	imagePoll = 10 * time.Second
)

// imageAPI implements driver.ImageAPI.
type imageAPI struct{ connected }

func (p *Provider) openImages(ctx context.Context) (driver.ImageAPI, error) {
	cloud, err := p.open(ctx)
	return imageAPI{cloud}, err
}

func (p imageAPI) imageOf(i *compute.Image) driver.Image {
	created, _ := time.Parse(time.RFC3339, i.CreationTimestamp) // zero if unknown
	return driver.Image{
		ID: path(i.SelfLink), Name: i.Name, Tags: i.Labels, Elsewhere: i.Labels[regionLabel] != p.region,
		Created: created, Bytes: i.ArchiveSizeBytes, Ready: i.Status == "READY", Busy: i.Status == "PENDING", Status: i.Status,
	}
}

// named returns the project's image with a name, or none.
func (p imageAPI) named(ctx context.Context, name string) ([]driver.Image, error) {
	i, err := p.api.Images.Get(p.project, name).Context(ctx).Do()
	switch {
	case absent(err, name):
		return nil, nil
	case err != nil:
		return nil, inconclusive(p.classify("look for image "+name, err))
	}
	return []driver.Image{p.imageOf(i)}, nil
}

func (p imageAPI) List(ctx context.Context, machineID string) (all []driver.Image, _ error) {
	if machineID != "" {
		return p.named(ctx, provider.ImageName(machineID))
	}
	found, err := p.images(ctx, p.project, "labels."+clusterLabel+"="+p.cluster)
	for _, i := range found {
		all = append(all, p.imageOf(i))
	}
	return all, p.classify("list baked images", err)
}

func (p imageAPI) Get(ctx context.Context, id string) (none driver.Image, _ error) {
	if !provider.IsBaked(base(id)) {
		return none, nil
	}
	found, err := p.named(ctx, base(id))
	switch {
	case err != nil:
		return none, err
	case len(found) == 0:
		return none, provider.Errorf(provider.NotFound, "gce: there is no image %s", id)
	case found[0].ID != id:
		return none, nil
	}
	return found[0], nil
}

func (p imageAPI) Delete(ctx context.Context, image driver.Image) error {
	if image.Status == "DELETING" {
		return provider.Unfinished(imagePoll, "gce: image %s is being deleted", image.Name)
	}
	verb := "delete image " + image.Name
	o, err := p.api.Images.Delete(p.project, image.Name).Context(ctx).Do()
	if absent(err, image.Name) {
		return nil
	}
	return inconclusive(p.finish(ctx, verb, "", o, err))
}

// Begin has a fixed request id. An operation that fails may leave no image, and then the next call gets that operation, with the reason.
func (p imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	name := provider.ImageName(request.MachineID)
	zone, instance, ok := splitID(request.ProviderID)
	if !ok || !p.inRegion(zone) {
		return none, provider.Errorf(provider.Invalid, "gce: %q is not an instance in region %s", request.ProviderID, p.region)
	}
	i, err := p.api.Instances.Get(p.project, zone, instance).Fields("status,labels,disks").Context(ctx).Do()
	switch {
	case err != nil && !absent(err, instance):
		return none, inconclusive(p.classify("look for instance "+instance, err))
	case err != nil, i.Status != "TERMINATED":
		return none, driver.ErrNotOff
	case !p.owns(i, request.MachineID) || len(i.Disks) == 0:
		return none, provider.Errorf(provider.Invalid, "gce: instance %s is not machine %s", instance, request.MachineID)
	}
	// Licences, architecture and guest features come from the disk. There is no family, so none can resolve to the image.
	image := &compute.Image{Name: name, SourceDisk: i.Disks[0].Source, StorageLocations: []string{p.region}}
	request.Labels = usersLabels(request.Labels)
	image.Labels = request.Tags(p.cluster)
	image.Labels[regionLabel] = p.region
	if key := i.Disks[0].DiskEncryptionKey; key != nil && key.KmsKeyName != "" {
		unversioned, _, _ := strings.Cut(key.KmsKeyName, "/cryptoKeyVersions/")
		image.ImageEncryptionKey = &compute.CustomerEncryptionKey{KmsKeyName: unversioned}
	}
	verb := "create image " + name
	o, err := p.api.Images.Insert(p.project, image).RequestId(requestID(p.cluster, name)).Context(ctx).Do()
	switch {
	case err != nil && !conflict(err):
		return none, p.classify(verb, err)
	case err == nil && o.Status == "DONE" && !alreadyExists(o) && operationError(verb, o) != nil:
		return none, provider.Errorf(provider.Invalid, "%w", operationError(verb, o))
	}
	return none, nil
}
