package azure

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// adminUser is the administrator account that Azure requires on every VM. It has no password, and nobody has its private key.
const adminUser = "azure-nologin"

// unusableSSHKey returns an Ed25519 public key (RFC 8709) that is the hash of a sentence, so that its private key has never existed.
func unusableSSHKey() string {
	point := sha256.Sum256([]byte("Provisionr: nobody logs in with this key"))
	return "ssh-ed25519 " + base64.StdEncoding.EncodeToString(append([]byte("\x00\x00\x00\x0bssh-ed25519\x00\x00\x00\x20"), point[:]...))
}

// vmRequest returns the request body that creates a launch's VM. Kept data disks, which outlive the VM, are attached later. The
// cloud-init user-data goes into customData, because any process on the machine could read userData from the metadata service.
func (p *Provider) vmRequest(launch provider.LaunchRequest, interfaceID string) armcompute.VirtualMachine {
	r := launch.Request
	choice := r.GetChoice()
	tags := provider.MachineTags(r)
	tags[tagAttempt] = strconv.Itoa(int(r.GetAttempt()))
	customData := base64.StdEncoding.EncodeToString(launch.UserData)
	properties := &armcompute.VirtualMachineProperties{
		HardwareProfile: &armcompute.HardwareProfile{VMSize: new(armcompute.VirtualMachineSizeTypes(choice.GetType()))},
		StorageProfile:  storageProfile(r),
		OSProfile: &armcompute.OSProfile{
			ComputerName: new(r.GetSlot()), AdminUsername: new(adminUser), CustomData: &customData,
			LinuxConfiguration: &armcompute.LinuxConfiguration{DisablePasswordAuthentication: new(true), SSH: &armcompute.SSHConfiguration{
				PublicKeys: []*armcompute.SSHPublicKey{{Path: new("/home/" + adminUser + "/.ssh/authorized_keys"), KeyData: new(unusableSSHKey())}},
			}},
		},
		NetworkProfile: &armcompute.NetworkProfile{NetworkInterfaces: []*armcompute.NetworkInterfaceReference{{
			ID: &interfaceID, Properties: &armcompute.NetworkInterfaceReferenceProperties{DeleteOption: new(armcompute.DeleteOptionsDelete)},
		}}},
		DiagnosticsProfile: &armcompute.DiagnosticsProfile{BootDiagnostics: &armcompute.BootDiagnostics{Enabled: new(true)}},
	}
	vm := armcompute.VirtualMachine{Location: &p.region, Zones: zones(choice.GetZone()), Tags: tagsOf(tags), Properties: properties}
	if choice.GetSpot() {
		price, err := strconv.ParseFloat(choice.GetMaxPrice(), 64)
		if err != nil {
			price = -1 // up to the on-demand price
		}
		properties.Priority = new(armcompute.VirtualMachinePriorityTypesSpot)
		properties.EvictionPolicy = new(armcompute.VirtualMachineEvictionPolicyTypesDelete)
		properties.BillingProfile = &armcompute.BillingProfile{MaxPrice: &price}
	}
	if plan := strings.Split(choice.GetExtra()[extraPlan], ":"); len(plan) == 3 {
		vm.Plan = &armcompute.Plan{Publisher: &plan[0], Product: &plan[1], Name: &plan[2]}
	}
	if security := choice.GetExtra()[extraSecurity]; security != "" {
		properties.SecurityProfile = &armcompute.SecurityProfile{SecurityType: new(armcompute.SecurityTypes(security))}
	}
	if r.GetForImage() { // The default may be Trusted Launch, of which no managed image can be made.
		properties.SecurityProfile = &armcompute.SecurityProfile{SecurityType: new(armcompute.SecurityTypesStandard)}
	}
	if slices.ContainsFunc(r.GetHardware().GetDisks(), func(d *provisionrv1.Disk) bool { return diskType(d) == "UltraSSD_LRS" }) {
		properties.AdditionalCapabilities = &armcompute.AdditionalCapabilities{UltraSSDEnabled: new(true)}
	}
	if group := r.GetPlacement().GetGroup(); group != "" {
		properties.ProximityPlacementGroup = &armcompute.SubResource{ID: new(p.idOf(proximityType, group))}
	}
	if identity := r.GetPlacement().GetIdentity(); identity != "" {
		vm.Identity = &armcompute.VirtualMachineIdentity{
			Type:                   new(armcompute.ResourceIdentityTypeUserAssigned),
			UserAssignedIdentities: map[string]*armcompute.UserAssignedIdentitiesValue{p.idOf(identityType, identity): {}},
		}
	}
	return vm
}

func zones(zone string) []*string {
	if zone == "" {
		return nil
	}
	return []*string{&zone}
}

// lun returns the logical unit number of a data disk: disk 1 has LUN 0. The agent identifies disks by their LUNs.
func lun(number uint32) *int32 { return new(int32(number) - 1) }

// storageProfile returns the image, the root disk and the data disks that are created with a VM. Azure chooses the disks' names, so
// that a disk left behind by a failed VM cannot conflict with the disks of a later VM.
func storageProfile(r *provisionrv1.LaunchRequest) *armcompute.StorageProfile {
	h, choice := r.GetHardware(), r.GetChoice()
	s := &armcompute.StorageProfile{
		ImageReference:     &armcompute.ImageReference{ID: new(choice.GetImage())},
		DiskControllerType: optional(armcompute.DiskControllerTypes(choice.GetExtra()[extraController])),
		OSDisk: &armcompute.OSDisk{
			CreateOption: new(armcompute.DiskCreateOptionTypesFromImage), DeleteOption: new(armcompute.DiskDeleteOptionTypesDelete),
			Caching: new(armcompute.CachingTypesReadWrite), ManagedDisk: managedDisk(h.GetRootDisk()),
		},
	}
	if urn := strings.Split(choice.GetImage(), ":"); len(urn) == 4 {
		s.ImageReference = &armcompute.ImageReference{Publisher: &urn[0], Offer: &urn[1], SKU: &urn[2], Version: &urn[3]}
	}
	if imageGiB, _ := strconv.Atoi(choice.GetExtra()[extraImageGiB]); int(h.GetDiskGib()) > imageGiB {
		s.OSDisk.DiskSizeGB = new(int32(h.GetDiskGib()))
	}
	if h.GetRootDisk().GetKeep() {
		s.OSDisk.DeleteOption = new(armcompute.DiskDeleteOptionTypesDetach)
	}
	for i, d := range h.GetDisks() {
		if number := uint32(i + 1); !slices.Contains(r.GetKeptDisks(), number) {
			s.DataDisks = append(s.DataDisks, &armcompute.DataDisk{
				Lun: lun(number), CreateOption: new(armcompute.DiskCreateOptionTypesEmpty),
				DeleteOption: new(armcompute.DiskDeleteOptionTypesDelete),
				Caching:      new(armcompute.CachingTypesNone), DiskSizeGB: new(int32(d.GetSizeGib())), ManagedDisk: managedDisk(d),
				DiskIOPSReadWrite: optional(int64(d.GetIops())), DiskMBpsReadWrite: optional(int64(d.GetThroughputMibps())),
			})
		}
	}
	return s
}

func managedDisk(d *provisionrv1.Disk) *armcompute.ManagedDiskParameters {
	m := &armcompute.ManagedDiskParameters{StorageAccountType: new(armcompute.StorageAccountTypes(diskType(d)))}
	if d.GetKey() != "" {
		m.DiskEncryptionSet = &armcompute.DiskEncryptionSetParameters{ID: new(d.GetKey())}
	}
	return m
}

// keptDiskRequest returns the request body that creates the kept data disk with the given number, counted from 1.
func (p *Provider) keptDiskRequest(r *provisionrv1.LaunchRequest, number uint32) armcompute.Disk {
	d := r.GetHardware().GetDisks()[number-1]
	disk := armcompute.Disk{
		Location: &p.region, Tags: tagsOf(provider.KeptDiskTags(r, number)),
		SKU: &armcompute.DiskSKU{Name: new(armcompute.DiskStorageAccountTypes(diskType(d)))},
		Properties: &armcompute.DiskProperties{
			CreationData: &armcompute.CreationData{CreateOption: new(armcompute.DiskCreateOptionEmpty)}, DiskSizeGB: new(int32(d.GetSizeGib())),
			DiskIOPSReadWrite: optional(int64(d.GetIops())), DiskMBpsReadWrite: optional(int64(d.GetThroughputMibps())),
		},
	}
	// A zone-redundant disk gets no zone, so that a replacement machine in any zone can attach it.
	if !strings.HasSuffix(diskType(d), "_ZRS") {
		disk.Zones = zones(r.GetChoice().GetZone())
	}
	if d.GetKey() != "" {
		disk.Properties.Encryption = &armcompute.Encryption{
			Type: new(armcompute.EncryptionTypeEncryptionAtRestWithCustomerKey), DiskEncryptionSetID: new(d.GetKey()),
		}
	}
	return disk
}

// interfaceRequest returns the request body that creates a machine's network interface. addressID is the ID of its public address, or
// nil.
func (p *Provider) interfaceRequest(r *provisionrv1.LaunchRequest, addressID *string) armnetwork.Interface {
	ip := &armnetwork.InterfaceIPConfigurationPropertiesFormat{
		Subnet: &armnetwork.Subnet{ID: new(r.GetChoice().GetSubnet())}, PrivateIPAllocationMethod: new(armnetwork.IPAllocationMethodDynamic),
	}
	properties := &armnetwork.InterfacePropertiesFormat{
		IPConfigurations: []*armnetwork.InterfaceIPConfiguration{{Name: new("primary"), Properties: ip}},
	}
	for _, id := range r.GetChoice().GetGroups() {
		if strings.Contains(id, securityGroupType) {
			properties.NetworkSecurityGroup = &armnetwork.SecurityGroup{ID: &id}
		} else {
			ip.ApplicationSecurityGroups = append(ip.ApplicationSecurityGroups, &armnetwork.ApplicationSecurityGroup{ID: &id})
		}
	}
	if addressID != nil {
		ip.PublicIPAddress = &armnetwork.PublicIPAddress{
			ID: addressID, Properties: &armnetwork.PublicIPAddressPropertiesFormat{DeleteOption: new(armnetwork.DeleteOptionsDelete)},
		}
	}
	return armnetwork.Interface{Location: &p.region, Tags: tagsOf(provider.MachineTags(r)), Properties: properties}
}

// addressRequest returns the request body that creates a machine's public address. It names no zone, so that later launch attempts in
// other zones can reuse the address.
func (p *Provider) addressRequest(r *provisionrv1.LaunchRequest) armnetwork.PublicIPAddress {
	return armnetwork.PublicIPAddress{
		Location: &p.region, Tags: tagsOf(provider.MachineTags(r)),
		SKU:        &armnetwork.PublicIPAddressSKU{Name: new(armnetwork.PublicIPAddressSKUNameStandard)},
		Properties: &armnetwork.PublicIPAddressPropertiesFormat{PublicIPAllocationMethod: new(armnetwork.IPAllocationMethodStatic)},
	}
}
