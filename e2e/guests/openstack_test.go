//go:build machine

package guests

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/provisionr/provisionr/e2e/support/openstacktest"
)

// TestOpenStack runs the common scenario (see runJourney) on QEMU guests behind a fake OpenStack API. The comments in this file cite
// source files of Nova 26 and Neutron 21.
func TestOpenStack(t *testing.T) { runJourney(t, openstackProfile) }

var openstackProfile = profile{Name: "openstack", Image: "openstack", Start: startOpenStack}

// A novaBus is what the image's property hw_disk_bus selects. Its value begins the names that Nova gives to disks.
type novaBus string

const novaVirtio, novaSCSI novaBus = "vd", "sd"

const (
	// neutronMTU is what VXLAN leaves of 1,500 bytes (neutron/plugins/ml2/drivers/type_vxlan.py, get_mtu).
	neutronMTU = 1450
	// neutronResolver is the subnet's dnsmasq.
	neutronResolver = "10.3.0.2"
)

func startOpenStack(t *testing.T, w *testEnv) *cloud {
	stack := openstacktest.New()
	stack.NetworkName, stack.Subnet = "private", netip.MustParsePrefix("10.3.0.0/24")
	stack.AddRouter(openstacktest.Object{"network_id": "public"})
	w.addAddress(neutronResolver)
	api := httptest.NewServer(stack)
	t.Cleanup(api.Close)

	credentials := filepath.Join(t.TempDir(), "clouds.yaml")
	const clouds = "clouds: {mycloud: {auth: {auth_url: %q, application_credential_id: id, application_credential_secret: secret}}}"
	if err := os.WriteFile(credentials, fmt.Appendf(nil, clouds, api.URL+"/identity/v3"), 0o600); err != nil {
		t.Fatal(err)
	}
	return &cloud{
		Instances: func() (all []instance) {
			for _, g := range stack.Guests() {
				// One journey covers both buses: the vendor's image asks for SCSI, and a baked one for virtio. Nova would copy the property.
				bus := novaSCSI
				if _, baked := stack.Snapshots()[g.Image]; baked {
					bus = novaVirtio
				}
				all = append(all, instance{
					ID: g.ID, Running: g.Status == "ACTIVE" && g.Task == "", Restarts: g.Reboots + g.Starts,
					Cards: []card{neutronCard(stack, g)}, Disks: bus.disks(g),
					Hardware: func(dir string) ([]string, error) { return bus.hardware(g, dir) },
				})
			}
			return all
		},
		Copies: stack.Snapshots, PoweredOff: stack.PoweredOff,
		Account: account{
			Env: []string{"OS_CLIENT_CONFIG_FILE=" + credentials}, Bakes: true,
			Checks: []check{
				{"readlink /run/cloud-init/cloud-id", "/run/cloud-init/cloud-id-configdrive"},
				{"cat /sys/class/net/eth0/mtu", strconv.Itoa(neutronMTU)},
				{"systemctl is-active qemu-guest-agent", "active"},
				{"findmnt -no LABEL /mnt", "ephemeral0"},
				{`awk '$2 == "/mnt" {print $1}' /etc/fstab`, "/dev/disk/by-label/ephemeral0"},
			},
			After: map[string]func(*journey){"disks": expectReversedVolumes},
		},
	}
}

// expectReversedVolumes checks that the guest sees the volumes in reverse order, so that the test would catch code that relies on
// device names.
func expectReversedVolumes(j *journey) {
	j.expect(check{"findmnt -rno SOURCE,TARGET | sort | grep -ow 'small\\|large'", "large\nsmall"})
}

// neutronCard follows neutron/agent/linux/dhcp.py, with the defaults of neutron/conf/common.py. The lease names no time server.
func neutronCard(stack *openstacktest.Cloud, g openstacktest.Guest) card {
	gateway := stack.Gateway()
	return card{
		MAC: g.MAC, Address: netip.PrefixFrom(g.Address, stack.Subnet.Bits()), Gateway: gateway, MTU: neutronMTU,
		Lease: &lease{
			Duration: 24 * time.Hour, DNS: []string{neutronResolver},
			Hostname: "host-" + strings.ReplaceAll(g.Address.String(), ".", "-"), Domain: "openstacklocal",
			Routes: []route{{"169.254.169.254/32", gateway.String()}, {"0.0.0.0/0", gateway.String()}},
		},
	}
}

// disks follows _get_guest_storage_config in nova/virt/libvirt/driver.py. The flavor's disks come first, and only volumes have a serial.
func (bus novaBus) disks(g openstacktest.Guest) []disk {
	format := func(path string) error {
		_, err := runProgram("mkfs.ext4", "-q", "-F", "-L", "ephemeral0", path)
		return err
	}
	all := []disk{
		{ID: g.ID, GiB: openstacktest.RootGiB, From: g.Image, Device: bus.device(0)},
		{ID: g.ID + "-ephemeral", GiB: 1, Format: format, Device: bus.device(1)},
	}
	for _, v := range g.Volumes {
		all = append(all, disk{ID: v.ID, GiB: v.Size, Device: bus.device(len(all)) + ",serial=" + v.ID})
	}
	return all
}

func (bus novaBus) device(unit int) string {
	if bus == novaSCSI {
		return fmt.Sprintf("scsi-hd,bus=scsi.0,scsi-id=0,lun=%d", unit)
	}
	return "virtio-blk-pci"
}

// hardware follows _get_guest_config_sysinfo and _add_qga_device in nova/virt/libvirt/driver.py.
func (bus novaBus) hardware(g openstacktest.Guest, dir string) ([]string, error) {
	args := []string{
		"-uuid", g.ID, "-smbios", "type=1,manufacturer=OpenStack Foundation,product=OpenStack Nova,family=Virtual Machine,serial=" + g.ID,
		"-device", "virtio-serial-pci,id=channels", "-chardev", "null,id=qga",
		"-device", "virtserialport,bus=channels.0,chardev=qga,name=org.qemu.guest_agent.0",
	}
	if bus == novaSCSI {
		args = append(args, "-device", "virtio-scsi-pci,id=scsi")
	}
	if !g.ConfigDrive {
		return args, nil
	}
	iso := filepath.Join(dir, "disk.config")
	return append(args, "-drive", "if=ide,media=cdrom,format=raw,file="+iso), bus.writeConfigDrive(g, iso)
}

// writeConfigDrive follows nova/virt/configdrive.py, nova/api/metadata/base.py and nova/virt/netutils.py. Nova leaves the MTU to DHCP.
func (bus novaBus) writeConfigDrive(g openstacktest.Guest, iso string) error {
	type object = openstacktest.Object
	files := fstest.MapFS{"openstack/latest/user_data": {Data: g.UserData}}
	for name, content := range map[string]object{
		"openstack/latest/meta_data.json": {
			"uuid": g.ID, "name": g.Name, "hostname": g.Name + ".novalocal", "meta": g.Metadata, "availability_zone": g.Zone, "launch_index": 0,
		},
		"openstack/latest/network_data.json": {
			"links":    []object{{"id": "tap0", "vif_id": g.Port, "type": "ovs", "mtu": nil, "ethernet_mac_address": g.MAC}},
			"networks": []object{{"id": "network0", "type": "ipv4_dhcp", "link": "tap0", "network_id": "net"}},
			"services": []object{},
		},
		"openstack/latest/vendor_data.json": {},
		"ec2/latest/meta-data.json": {
			"block-device-mapping": object{"ami": bus + "a", "root": "/dev/" + bus + "a", "ephemeral0": "/dev/" + bus + "b"},
		},
	} {
		data, err := json.Marshal(content)
		if err != nil {
			return err
		}
		files[name] = &fstest.MapFile{Data: data}
	}
	tree := iso + ".files"
	defer os.RemoveAll(tree)
	if err := os.CopyFS(tree, files); err != nil {
		return err
	}
	_, err := runProgram("xorriso", "-as", "mkisofs", "-quiet", "-J", "-r", "-V", "config-2", "-o", iso, tree)
	return err
}
