package vspheretest

import (
	"cmp"
	"encoding/base64"
	"net/netip"
	"regexp"
	"slices"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"
)

// Disk is a virtual disk on a machine's SCSI controller.
type Disk struct {
	// File is its path, such as "[datastore] directory/disk.vmdk".
	File      string
	Unit, GiB int
}

func hardwareOf(vm *simulator.VirtualMachine) (mac string, disks []Disk) {
	for _, device := range vm.Config.Hardware.Device {
		switch d := device.(type) {
		case types.BaseVirtualEthernetCard:
			mac = d.GetVirtualEthernetCard().MacAddress
		case *types.VirtualDisk:
			if backing, ok := d.Backing.(types.BaseVirtualDeviceFileBackingInfo); ok && d.UnitNumber != nil {
				disks = append(disks, Disk{backing.GetVirtualDeviceFileBackingInfo().FileName, int(*d.UnitNumber), int(d.CapacityInKB >> 20)})
			}
		}
	}
	slices.SortFunc(disks, func(a, b Disk) int { return cmp.Compare(a.Unit, b.Unit) })
	return mac, disks
}

var (
	networkPattern = regexp.MustCompile(`(?m)^network: '(.*)'$`)
	prefixPattern  = regexp.MustCompile(`addresses: \['([^']*)'`)
)

// StaticAddress returns the static address in the VM's cloud-init metadata, or the zero prefix if there is none. The metadata is
// base64, and contains the network configuration as base64 again.
func (m Machine) StaticAddress() netip.Prefix {
	find := func(pattern *regexp.Regexp, encoded string) string {
		text, _ := base64.StdEncoding.DecodeString(encoded) // Invalid base64 just yields no address.
		if found := pattern.FindSubmatch(text); found != nil {
			return string(found[1])
		}
		return ""
	}
	address, _ := netip.ParsePrefix(find(prefixPattern, find(networkPattern, m.Extra["guestinfo.metadata"])))
	return address
}

// guestTools handles ShutdownGuest in place of a VM, and does nothing. The simulator's own handler would power the VM off immediately.
type guestTools struct{}

func (*guestTools) Reference() types.ManagedObjectReference {
	return types.ManagedObjectReference{Type: "VirtualMachine", Value: "tools"}
}

// ShutdownGuest is called by the simulator.
func (*guestTools) ShutdownGuest(*types.ShutdownGuest) soap.HasFault {
	return &methods.ShutdownGuestBody{Res: new(types.ShutdownGuestResponse)}
}
