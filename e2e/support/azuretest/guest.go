package azuretest

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// A Guest describes a VM of the fake to a hypervisor, for tests that boot a real virtual machine in its place.
type Guest struct {
	Name, UUID string
	Running    bool
	Restarts   int
	Address    netip.Prefix
	// MAC is the VM's hardware address.
	MAC []byte
	// Image is a key of [Server.Captured], or empty for an image of the marketplace.
	Image string
	Root  GuestDisk
	Data  []GuestDisk
	// Environment is the content of ovf-env.xml on the VM's provisioning CD. It is empty once the VM is provisioned, because Azure then
	// removes the CD.
	Environment string
	// Health is the state that the guest last reported to Azure's wire server: Ready or NotReady.
	Health string
}

// A GuestDisk is a managed disk that is attached to a VM.
type GuestDisk struct {
	Name     string
	GiB, LUN int
}

// Guests returns the VMs that were allocated, by name.
func (s *Server) Guests() map[string]Guest {
	defer s.lock()()
	all := map[string]Guest{}
	for name, vm := range s.vms.rows {
		if vm.Power != "" {
			all[name] = s.guest(vm)
		}
	}
	return all
}

func (s *Server) guest(vm *VM) Guest {
	disk := func(name *string, lun *int32) GuestDisk {
		return GuestDisk{Name: *name, GiB: int(*s.disks.find(*name).Properties.DiskSizeGB), LUN: int(deref(lun))}
	}
	storage := vm.Properties.StorageProfile
	nic := s.interfaces.find(*vm.Properties.NetworkProfile.NetworkInterfaces[0].ID)
	subnet := netip.MustParsePrefix(*s.networks.find(networkOf(nic)).Properties.Subnets[1].Properties.AddressPrefixes[0])
	id := sha256.Sum256([]byte(*storage.OSDisk.Name))
	g := Guest{
		Name: *vm.Name, UUID: fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16]),
		Running: vm.Power == "starting" || vm.Power == "running", Restarts: vm.Restarts + vm.starts, Health: vm.health,
		Address: netip.PrefixFrom(netip.MustParseAddr(*ipConfigOf(nic).PrivateIPAddress), subnet.Bits()),
		MAC:     []byte{0x00, 0x0d, 0x3a, id[0], id[1], id[2]},
		Image:   strings.ToLower(nameFromID(deref(storage.ImageReference.ID))), Root: disk(storage.OSDisk.Name, nil),
	}
	for _, d := range storage.DataDisks {
		g.Data = append(g.Data, disk(d.Name, d.Lun))
	}
	if os := vm.Properties.OSProfile; vm.State == "Creating" {
		g.Environment = fmt.Sprintf(ovfEnvFormat, *os.ComputerName, *os.AdminUsername, deref(os.CustomData))
	}
	return g
}

// ovfEnvFormat is the format string for ovf-env.xml. It has the elements that cloud-init (sources/helpers/azure.py) and waagent
// (common/protocol/ovfenv.py) read.
const ovfEnvFormat = `<?xml version="1.0" encoding="utf-8"?>
<Environment xmlns="http://schemas.dmtf.org/ovf/environment/1">
  <ProvisioningSection xmlns="http://schemas.microsoft.com/windowsazure">
    <Version>1.0</Version>
    <LinuxProvisioningConfigurationSet>
      <HostName>%s</HostName>
      <UserName>%s</UserName>
      <DisableSshPasswordAuthentication>true</DisableSshPasswordAuthentication>
      <CustomData>%s</CustomData>
    </LinuxProvisioningConfigurationSet>
  </ProvisioningSection>
  <PlatformSettingsSection xmlns="http://schemas.microsoft.com/windowsazure">
    <Version>1.0</Version>
    <PlatformSettings><ProvisionGuestAgent>true</ProvisionGuestAgent></PlatformSettings>
  </PlatformSettingsSection>
</Environment>
`

// Captured maps each managed image to the name of the disk that it was captured from.
func (s *Server) Captured() map[string]string {
	defer s.lock()()
	all := map[string]string{}
	for name, m := range s.managedImages.rows {
		all[name] = m.disk
	}
	return all
}

// Preempt announces the eviction of a spot VM, and deletes the VM 30 seconds later. That is the shortest notice according to Azure's
// "Scheduled Events for Linux VMs".
func (s *Server) Preempt(name string) error {
	const notice = 30 * time.Second
	defer s.lock()()
	vm := s.vms.find(name)
	if vm == nil || vm.Properties.EvictionPolicy == nil {
		return fmt.Errorf("there is no spot VM %s", name)
	}
	vm.evictedAt = time.Now().Add(notice)
	time.AfterFunc(notice, func() {
		defer s.lock()()
		if s.vms.find(name) == vm {
			s.removeVM(vm)
		}
	})
	return nil
}
