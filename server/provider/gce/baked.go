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
	// regionLabel records which region's provider created an image. Images are global, and a cluster may have several providers in one
	// project.
	regionLabel = "provisionr-region"
	// imagePoll is the polling interval for an image that is being created, which takes a minute or two.
	imagePoll = 10 * time.Second
)

// imageAPI implements driver.ImageAPI. It creates, lists and deletes baked images: images that the cluster captures from the boot disks
// of its own machines.
type imageAPI struct{ connected }

func (p *Provider) openImages(ctx context.Context) (driver.ImageAPI, error) {
	cloud, err := p.open(ctx)
	return imageAPI{cloud}, err
}

func (p imageAPI) imageOf(i *compute.Image) driver.Image {
	created, _ := time.Parse(time.RFC3339, i.CreationTimestamp) // zero if unknown
	return driver.Image{
		ID: resourcePath(i.SelfLink), Name: i.Name, Tags: i.Labels, Elsewhere: i.Labels[regionLabel] != p.region,
		Created: created, Bytes: i.ArchiveSizeBytes, Ready: i.Status == "READY", Busy: i.Status == "PENDING", Status: i.Status,
	}
}

// findByName returns the project's image with the given name as a one-element slice, or nil if it does not exist.
func (p imageAPI) findByName(ctx context.Context, name string) ([]driver.Image, error) {
	i, err := p.api.Images.Get(p.project, name).Context(ctx).Do()
	switch {
	case isNotFound(err, name):
		return nil, nil
	case err != nil:
		return nil, inconclusive(p.classify("look for image "+name, err))
	}
	return []driver.Image{p.imageOf(i)}, nil
}

// List returns the image captured from a machine, or all of the cluster's images if machineID is "".
func (p imageAPI) List(ctx context.Context, machineID string) (all []driver.Image, _ error) {
	if machineID != "" {
		return p.findByName(ctx, provider.ImageName(machineID))
	}
	found, err := p.listImages(ctx, p.project, "labels."+clusterLabel+"="+p.cluster)
	for _, i := range found {
		all = append(all, p.imageOf(i))
	}
	return all, p.classify("list baked images", err)
}

// Get returns the image with the given resource path. It returns the zero Image if the path is not that of a baked image in this
// project.
func (p imageAPI) Get(ctx context.Context, id string) (none driver.Image, _ error) {
	if !provider.IsBaked(baseName(id)) {
		return none, nil
	}
	found, err := p.findByName(ctx, baseName(id))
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
	if isNotFound(err, image.Name) {
		return nil
	}
	return inconclusive(p.awaitSuccess(ctx, verb, "", o, err))
}

// Begin starts creating an image from the boot disk of a stopped instance, and does not wait for it. It always sends the same request
// ID, so that if the operation fails without leaving an image, the next call gets the failed operation and reports its error.
func (p imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	name := provider.ImageName(request.MachineID)
	zone, instance, ok := splitID(request.ProviderID)
	if !ok || !p.inRegion(zone) {
		return none, provider.Errorf(provider.Invalid, "gce: %q is not an instance in region %s", request.ProviderID, p.region)
	}
	i, err := p.api.Instances.Get(p.project, zone, instance).Fields("status,labels,disks").Context(ctx).Do()
	switch {
	case err != nil && !isNotFound(err, instance):
		return none, inconclusive(p.classify("look for instance "+instance, err))
	case err != nil, i.Status != "TERMINATED":
		return none, driver.ErrNotOff
	case !p.owns(i, request.MachineID) || len(i.Disks) == 0:
		return none, provider.Errorf(provider.Invalid, "gce: instance %s is not machine %s", instance, request.MachineID)
	}
	// Licences, architecture and guest features come from the disk. The image has no family, so that no family lookup can select it.
	image := &compute.Image{Name: name, SourceDisk: i.Disks[0].Source, StorageLocations: []string{p.region}}
	request.Labels = sanitizeLabels(request.Labels)
	image.Labels = request.Tags(p.cluster)
	image.Labels[regionLabel] = p.region
	if key := i.Disks[0].DiskEncryptionKey; key != nil && key.KmsKeyName != "" {
		unversioned, _, _ := strings.Cut(key.KmsKeyName, "/cryptoKeyVersions/")
		image.ImageEncryptionKey = &compute.CustomerEncryptionKey{KmsKeyName: unversioned}
	}
	verb := "create image " + name
	o, err := p.api.Images.Insert(p.project, image).RequestId(requestID(p.cluster, name)).Context(ctx).Do()
	if isConflict(err) {
		return none, nil
	}
	if err != nil {
		return none, p.classify(verb, err)
	}
	if o.Status == "DONE" && !alreadyExists(o) && operationError(verb, o) != nil {
		return none, provider.Errorf(provider.Invalid, "%w", operationError(verb, o))
	}
	return none, nil
}
