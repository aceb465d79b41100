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
	// These tags store what a managed image does not record itself: its creation time, and the marketplace plan that its VMs must name.
	tagCreated, tagPlan = "provisionr-created", "provisionr-plan"
	// imagePoll is the polling interval for an unfinished image. It stays within Azure's rate limit for reads of one VM.
	imagePoll = 10 * time.Second
)

// asManagedImage returns the properties that a managed image captured from a VM of image i would have, or Invalid if such a VM cannot
// be captured ("Create a legacy managed image of a generalized VM in Azure"). A managed image has no features, so only VM sizes with a
// SCSI controller can boot it.
func asManagedImage(i image) (image, error) {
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

// imageAPI implements driver.ImageAPI. It stores baked images, which are captured from a configured machine, as Azure managed images.
type imageAPI struct{ *Provider }

func (p *Provider) openImages(context.Context) (driver.ImageAPI, error) { return imageAPI{p}, nil }

func (p imageAPI) imageOf(i armcompute.Image) driver.Image {
	properties := deref(i.Properties)
	state := deref(properties.ProvisioningState)
	image := driver.Image{
		ID: p.idOf(imageType, deref(i.Name)), Name: deref(i.Name), Tags: map[string]string{}, Elsewhere: !p.inRegion(i.Location),
		Ready: state == "Succeeded", Busy: !slices.Contains([]string{"Succeeded", "Failed", "Deleting"}, state), Status: state,
		Bytes: int64(deref(deref(deref(properties.StorageProfile).OSDisk).DiskSizeGB)) << 30,
	}
	for key, value := range i.Tags {
		image.Tags[strings.ToLower(key)] = deref(value)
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
	found, err := listAllPages(ctx, "images", p.images.NewListByResourceGroupPager(p.resourceGroup, nil),
		func(r armcompute.ImagesClientListByResourceGroupResponse) []*armcompute.Image { return r.Value })
	for _, i := range found {
		all = append(all, p.imageOf(i))
	}
	return all, err
}

func (p imageAPI) Get(ctx context.Context, id string) (driver.Image, error) {
	name := baseName(id)
	if !provider.IsBaked(name) || !strings.EqualFold(id, p.idOf(imageType, name)) {
		return driver.Image{}, nil
	}
	got, err := p.images.Get(ctx, p.resourceGroup, name, nil)
	return p.imageOf(got.Image), classify("read image "+name, err)
}

func (p imageAPI) Delete(ctx context.Context, image driver.Image) error {
	poller, err := p.images.BeginDelete(ctx, p.resourceGroup, image.Name, nil)
	return awaitDeletion(ctx, "image "+image.Name, poller, err)
}

// Begin takes the next step towards capturing a powered-off VM, and is called repeatedly. It first deallocates the VM, because powering
// off leaves it allocated. Once the VM is deallocated, it generalizes the VM and starts creating the image.
func (p imageAPI) Begin(ctx context.Context, request provider.Capture) (none driver.Image, _ error) {
	vm, err := p.readVM(ctx, request.MachineID)
	if err != nil {
		return none, err
	}
	properties := deref(deref(vm).Properties)
	switch power, _ := findStatus(properties, "PowerState/"); power {
	case "deallocated":
	case "stopped":
		_, err := p.vms.BeginDeallocate(ctx, p.resourceGroup, deref(vm.Name), nil)
		return none, classify("deallocate VM "+deref(vm.Name), err)
	case "deallocating":
		return none, nil
	default:
		return none, driver.ErrNotOff
	}
	if _, err := p.vms.Generalize(ctx, p.resourceGroup, deref(vm.Name), nil); err != nil {
		return none, classify("generalize VM "+deref(vm.Name), err)
	}
	tags := request.Tags(p.cluster)
	tags[tagCreated] = time.Now().UTC().Format(time.RFC3339)
	if plan := vm.Plan; plan != nil {
		tags[tagPlan] = deref(plan.Publisher) + ":" + deref(plan.Product) + ":" + deref(plan.Name)
	}
	image := armcompute.Image{Location: &p.region, Tags: tagsOf(tags), Properties: &armcompute.ImageProperties{
		SourceVirtualMachine: &armcompute.SubResource{ID: vm.ID},
		// Azure defaults to Hyper-V generation 1, regardless of the VM's generation.
		HyperVGeneration: (*armcompute.HyperVGenerationTypes)(deref(properties.InstanceView).HyperVGeneration),
	}}
	name := provider.ImageName(request.MachineID)
	_, err = p.images.BeginCreateOrUpdate(ctx, p.resourceGroup, name, image, nil)
	return none, classify("create image "+name, err)
}

// readManagedImage fills in i from the managed image with the ID i.id. For a baked image, it takes the marketplace plan from the tags.
func (p *Provider) readManagedImage(ctx context.Context, i *image) error {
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
