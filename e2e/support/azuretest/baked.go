package azuretest

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	azfake "github.com/Azure/azure-sdk-for-go/sdk/azcore/fake"
	compute "github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	computefake "github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9/fake"
)

// managedImage is an Azure managed image that was captured from a VM.
type managedImage struct {
	compute.Image
	// traits and plan determine which VMs can boot the image. It inherits the source image's purchase plan, but not its NVMe support.
	traits image
	plan   string
	// disk is the name of the root disk that the image was captured from.
	disk string
}

// PowerOff simulates a shutdown by the guest, which leaves the VM allocated. It reports whether the VM exists.
func (s *Server) PowerOff(name string) bool {
	return s.ChangeVM(name, func(vm *VM) { vm.Power = "stopped" })
}

// Managed returns the number of managed images.
func (s *Server) Managed() int {
	defer s.lock()()
	return len(s.managedImages.rows)
}

// findImage looks up a managed or marketplace image, and returns its traits and the name of its purchase plan. ok is false if the image
// does not exist or is not ready.
func (s *Server) findImage(ref compute.ImageReference) (i image, plan string, ok bool) {
	if m := s.managedImages.find(deref(ref.ID)); m != nil {
		return m.traits, m.plan, *m.Properties.ProvisioningState == "Succeeded"
	}
	i, ok = images[strings.ToLower(deref(ref.Publisher)+":"+deref(ref.Offer)+":"+deref(ref.SKU))]
	return i, deref(ref.SKU), ok && (deref(ref.Version) == OldVersion || deref(ref.Version) == NewVersion)
}

func (c *call) deallocate(name string) error {
	if _, err := c.vms.get(name); err != nil {
		return err
	}
	vm := c.vms.find(name)
	vm.Power = "deallocating"
	c.finishLater(func() { vm.Power = "deallocated" })
	return nil
}

func (c *call) generalize(name string) error {
	vm, err := c.vms.get(name)
	switch {
	case err != nil:
		return err
	case vm.Power != "stopped" && vm.Power != "deallocated":
		return newAPIError(http.StatusConflict, "OperationNotAllowed", "VM %s must be stopped before it is generalized.", name)
	}
	c.vms.find(name).generalized = true
	return nil
}

// putImage creates a managed image from a deallocated, generalized VM. A generation 2 VM without a security type is treated as using
// Trusted Launch, because Azure may default to that.
func (c *call) putImage(name string, i *compute.Image) error {
	vm, err := c.vms.get(deref(deref(deref(i.Properties).SourceVirtualMachine).ID))
	permissionErr := c.checkPermissions("LinkedAuthorizationFailed", "Microsoft.Compute/virtualMachines/write")
	if err := cmp.Or(err, permissionErr, checkResource(name, i.Location, i.Tags)); err != nil {
		return err
	}
	standard := deref(deref(vm.Properties.SecurityProfile).SecurityType) == compute.SecurityTypesStandard
	switch {
	case !vm.generalized || vm.Power != "deallocated":
		return errors.New("the VM is not deallocated and generalized")
	case vm.imageTraits.architecture != "x64", vm.imageTraits.generation == "V2" && !standard:
		return errors.New("a managed image can be neither for Arm64 nor of a VM with Trusted Launch")
	case string(cmp.Or(deref(i.Properties.HyperVGeneration), "V1")) != vm.imageTraits.generation:
		return errors.New("the image's generation is not that of the VM")
	}
	m := &managedImage{Image: *i, traits: vm.imageTraits, plan: deref(deref(vm.Plan).Name), disk: *vm.Properties.StorageProfile.OSDisk.Name}
	m.traits.controllers = ""
	m.traits.gib = cmp.Or(deref(vm.Properties.StorageProfile.OSDisk.DiskSizeGB), vm.imageTraits.gib)
	m.Name, m.ID = &name, idOf("Microsoft.Compute/images", name)
	m.Properties.ProvisioningState = new("Creating")
	m.Properties.StorageProfile = &compute.ImageStorageProfile{OSDisk: &compute.ImageOSDisk{
		OSType: new(compute.OperatingSystemTypesLinux), OSState: new(compute.OperatingSystemStateTypesGeneralized), DiskSizeGB: &m.traits.gib,
	}}
	c.managedImages.put(name, m, time.Now())
	c.finishLater(func() { m.Properties.ProvisioningState = new("Succeeded") })
	*i = m.Image
	return nil
}

func (c *call) imageServer() transport {
	return computefake.NewImagesServerTransport(&computefake.ImagesServer{
		Get: func(
			_ context.Context, _, name string, _ *compute.ImagesClientGetOptions,
		) (azfake.Responder[compute.ImagesClientGetResponse], failure) {
			m, err := c.managedImages.get(name)
			return syncResponse(compute.ImagesClientGetResponse{Image: m.Image}, err)
		},
		NewListByResourceGroupPager: func(
			_ string, _ *compute.ImagesClientListByResourceGroupOptions,
		) azfake.PagerResponder[compute.ImagesClientListByResourceGroupResponse] {
			var r compute.ImagesClientListByResourceGroupResponse
			all, next := c.managedImages.page(c)
			r.Value, r.NextLink = []*compute.Image{}, next
			for _, m := range all {
				r.Value = append(r.Value, &m.Image)
			}
			return pageResponse(r, nil)
		},
		BeginCreateOrUpdate: func(
			_ context.Context, _, name string, v compute.Image, _ *compute.ImagesClientBeginCreateOrUpdateOptions,
		) (azfake.PollerResponder[compute.ImagesClientCreateOrUpdateResponse], failure) {
			err := c.putImage(name, &v)
			return asyncResponse(http.StatusCreated, compute.ImagesClientCreateOrUpdateResponse{Image: v}, err)
		},
		BeginDelete: func(
			_ context.Context, _, name string, _ *compute.ImagesClientBeginDeleteOptions,
		) (azfake.PollerResponder[compute.ImagesClientDeleteResponse], failure) {
			if m := c.managedImages.find(name); m != nil {
				m.Properties.ProvisioningState = new("Deleting")
			}
			c.finishLater(func() { c.managedImages.remove(name) })
			return asyncResponse(http.StatusAccepted, compute.ImagesClientDeleteResponse{}, nil)
		},
	})
}
