//go:build machine

package guests

import (
	"net/http"
	"net/netip"
	"testing"
	"time"
)

// These addresses belong to the test's namespace. A guest reaches them through the gateway of any of its cards.
const (
	// serversAddress is where Provisionr's servers listen.
	serversAddress = "10.255.0.1"
	// internetAddress has the package mirror, the public time servers and a public resolver.
	internetAddress = "198.51.100.1"
	// servicesAddress has what a cloud offers its own guests: metadata, a resolver and time. Inside every guest, packets for the
	// vendors' fixed addresses are redirected to it, with the same port and Host header (testdata/images/base).
	servicesAddress = "198.51.100.2"
)

// A profile describes how to test one cloud: the image that its QEMU guests boot, and how to start its fake API.
type profile struct {
	// Name is the provider's kind, as `provisionr init` takes it.
	Name string
	// Image names the script in testdata/images that turns the base image into the vendor's. Several names, separated by spaces, run
	// one on top of the other.
	Image string
	// KernelArguments are added to those that every guest has.
	KernelArguments string
	// RenewLease is a shell command that makes a guest renew its leases. The default asks systemd-networkd.
	RenewLease string
	// Start starts the fake cloud. The whole test process is inside the namespace, so the fake cloud may listen on loopback.
	Start func(t *testing.T, w *testEnv) *cloud
}

// A cloud is the interface to a running fake cloud. Its functions are called from several goroutines, and only Instances is required.
type cloud struct {
	// Instances returns the instances that exist, whether running or stopped. It is called several times a second. The guest of an
	// instance that is no longer listed loses power at once.
	Instances func() []instance
	// Copies returns the images and snapshots that were made of disks, as a map from the ID of each to the ID of its disk.
	Copies func() map[string]string
	// Metadata answers a request that an instance has sent to port 80 of servicesAddress.
	Metadata func(instanceID string, w http.ResponseWriter, r *http.Request)
	// PoweredOff tells the fake cloud that a guest has gone off, by itself or after its power button. A restart does not count.
	PoweredOff func(instanceID string)
	// Names maps the names that only this cloud's guests can resolve to IPv4 addresses.
	Names map[string]string
	// QEMUEnv is added to the environment of QEMU.
	QEMUEnv []string

	// Account contains the credentials, settings and checks that the common test scenario (journey_test.go) uses for this cloud.
	Account account
}

// An instance is a virtual machine as its fake cloud sees it now.
type instance struct {
	ID string
	// Running says whether it should have power. When it becomes false, the guest's power button is pressed.
	Running bool
	// Restarts counts the reboots and starts that the cloud's API was asked for. When it changes, a running guest is shut down and
	// started again.
	Restarts int
	// Cards are eth0, eth1 and so on. They are read each time the guest gets power.
	Cards []card
	// Disks begin with the root disk. The others are plugged in and pulled out while the guest runs.
	Disks []disk
	// Hardware returns more arguments for QEMU, such as -smbios, -uuid, -fw_cfg, disk controllers and a CD. It is called each time the
	// guest gets power, and may write files to dir. The machine type is pc, whose bus is pci.0. It may be nil.
	Hardware func(dir string) ([]string, error)
}

// A disk is a file that is created when its ID is first seen, and keeps its content from one instance to the next.
type disk struct {
	// ID is unique in its cloud.
	ID string
	// GiB may grow. A root disk is never smaller than its image.
	GiB int
	// From is the key in cloud.Copies of the disk's first content. With any other value, a root disk starts as the profile's image and
	// another disk starts blank.
	From string
	// Format, if not nil, writes the first content of a blank disk to a raw file of the disk's size.
	Format func(path string) error
	// Device is the value of QEMU's -device without drive and id, such as "nvme,serial=vol1" or "scsi-hd,bus=scsi.0,scsi-id=2".
	Device string
}

// A card is a network card. As on a real cloud, it has a link of its own to a router that answers ARP for every other address.
type card struct {
	// MAC defaults to macOf(Address.Addr()).
	MAC string
	// Model is QEMU's device. The default is virtio-net-pci.
	Model string
	// Address is unique among all clouds. Its length is the netmask that DHCP announces, and may be 32.
	Address netip.Prefix
	// Gateway becomes an address of the namespace, and is also the DHCP server.
	Gateway netip.Addr
	// MTU is that of the link, and DHCP announces it. The default is 1500.
	MTU int
	// Lease is what DHCP offers. If it is nil, DHCP does not answer.
	Lease *lease
}

// A lease has the options that a DHCP server sends besides the address, the netmask and the MTU. Empty ones are left out.
type lease struct {
	// Duration defaults to an hour. Clients renew after half of it.
	Duration time.Duration
	// NoRouter leaves out option 3, which otherwise names the gateway.
	NoRouter bool
	// Routes are option 121.
	Routes []route
	// DNS and NTP are IPv4 addresses. Use servicesAddress, or an address given to testEnv.addAddress.
	DNS, NTP         []string
	Hostname, Domain string
	// Options are any others, by their code.
	Options map[byte][]byte
}

// A route leads to a prefix through an address, which is 0.0.0.0 if the prefix is on the link.
type route struct{ To, Via string }
