package azure

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	imageType = "Microsoft.Compute/images"
	// The tags of what a managed image does not record: when it was made, and the plan that its VMs must name.
	tagCreated, tagPlan = "provisionr-created", "provisionr-plan"
	// imagePoll is how often an unfinished image is worth asking about, within a VM's bucket of reads.
	imagePoll = 10 * time.Second
)

// capturable returns an image as its managed copy will be, or Invalid if it can have none ("Create a legacy managed image of a
// generalized VM in Azure"). Such a copy has no features, so only sizes with a SCSI controller boot it.
func capturable(i image) (image, error) {
	const remedy = "set bake to false for this pool"
	switch security := i.feature("SecurityType"); {
	case goArch(i.Architecture) != "amd64":
		return i, invalid("managed images cannot be for %s: %s", goArch(i.Architecture), remedy)
	case security != "" && !strings.HasSuffix(security, "Supported"):
		return i, invalid("image %s demands %s, which managed images lack: %s", i.id, security, remedy)
	}
	i.Features = nil
	return i, nil
}

// imageAPI implements driver.ImageAPI.
type imageAPI struct{ *Provider }

func (p *Provider) openImages(context.Context) (driver.ImageAPI, error) { return imageAPI{p}, nil }

func (p imageAPI) imageOf(i armcompute.Image) driver.Image {
	properties := val(i.Properties)
	state := val(properties.ProvisioningState)
	image := driver.Image{
		ID: p.idOf(imageType, val(i.Name)), Name: val(i.Name), Tags: map[string]string{}, Elsewhere: !p.here(i.Location),
		Ready: state == "Succeeded", Busy: !slices.Contains([]string{"Succeeded", "Failed", "Deleting"}, state), Status: state,
		Bytes: int64(val(val(val(properties.StorageProfile).OSDisk).DiskSizeGB)) << 30,
	}
	for key, value := range i.Tags {
		image.Tags[strings.ToLower(key)] = val(value)
	}
	image.Created, _ = time.Parse(time.RFC3339, image.Tags[tagCreated]) // zero if unknown
	return image
}

func (p imageAPI) List(ctx context.Context, machineID string) (all []driver.Image, _ error) {
	if machineID != "" {
		image, err := p.Get(ctx, p.idOf(imageType, provider.ImageName(machineID)))
		if notFound(err) {
			return nil, nil
		}
		return []driver.Image{image}, err
	}
	found, err := collect(ctx, "images", p.images.NewListByResourceGroupPager(p.group, nil),
		func(r armcompute.ImagesClientListByResourceGroupResponse) []*armcompute.Image { return r.Value })
	for _, i := range found {
		all = append(all, p.imageOf(i))
	}
	return all, err
}

func (p imageAPI) Get(ctx context.Context, id string) (driver.Image, error) {
	name := base(id)
	if !provider.IsBaked(name) || !strings.EqualFold(id, p.idOf(imageType, name)) {
		return driver.Image{}, nil
	}
	got, err := p.images.Get(ctx, p.group, name, nil)
	return p.imageOf(got.Image), classify("read image "+name, err)
}

func (p imageAPI) Delete(ctx context.Context, image driver.Image) error {
	poller, err := p.images.BeginDelete(ctx, p.group, image.Name, nil)
	return deleted(ctx, "image "+image.Name, poller, err)
}

// Begin first deallocates the VM, which powering off does not.
func (p imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	vm, err := p.vm(ctx, request.MachineID)
	if err != nil {
		return none, err
	}
	properties := val(val(vm).Properties)
	switch power, _ := status(properties, "PowerState/"); power {
	case "deallocated":
	case "stopped":
		_, err := p.vms.BeginDeallocate(ctx, p.group, val(vm.Name), nil)
		return none, classify("deallocate VM "+val(vm.Name), err)
	case "deallocating":
		return none, nil
	default:
		return none, driver.ErrNotOff
	}
	if _, err := p.vms.Generalize(ctx, p.group, val(vm.Name), nil); err != nil {
		return none, classify("generalize VM "+val(vm.Name), err)
	}
	tags := request.Tags(p.cluster)
	tags[tagCreated] = time.Now().UTC().Format(time.RFC3339)
	if plan := vm.Plan; plan != nil {
		tags[tagPlan] = val(plan.Publisher) + ":" + val(plan.Product) + ":" + val(plan.Name)
	}
	image := armcompute.Image{Location: &p.region, Tags: tagsOf(tags), Properties: &armcompute.ImageProperties{
		SourceVirtualMachine: &armcompute.SubResource{ID: vm.ID},
		// The default is generation 1, whatever the VM's is.
		HyperVGeneration: (*armcompute.HyperVGenerationTypes)(val(properties.InstanceView).HyperVGeneration),
	}}
	name := provider.ImageName(request.MachineID)
	_, err = p.images.BeginCreateOrUpdate(ctx, p.group, name, image, nil)
	return none, classify("create image "+name, err)
}

// readManaged reads a managed image, with the plan that a baked one has in its tags.
func (p *Provider) readManaged(ctx context.Context, i *image) error {
	found := struct {
		Tags       map[string]*string
		Properties *image
	}{Properties: i}
	if err := p.get(ctx, "image "+i.id, i.id, computeAPI, &found); err != nil {
		return err
	}
	if slices.Contains([]string{"Creating", "Failed", "Deleting"}, i.ProvisioningState) {
		return invalid("image %s is in the state %s", i.id, i.ProvisioningState)
	}
	if plan := strings.Split(tag(found.Tags, tagPlan), ":"); len(plan) == 3 {
		i.Plan.Publisher, i.Plan.Product, i.Plan.Name = plan[0], plan[1], plan[2]
	}
	return nil
}
