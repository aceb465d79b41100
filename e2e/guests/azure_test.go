//go:build machine

package guests

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/azuretest"
)

// TestAzure runs the common scenario (see runJourney) on QEMU guests behind a fake Azure API.
func TestAzure(t *testing.T) { runJourney(t, azureProfile) }

// azureProfile is a VM of generation 2 with SCSI disks and a resource disk, whichever size the pool has asked for. QEMU has none of
// Hyper-V's devices, and testdata/images/azure says what stands in for them.
var azureProfile = profile{Name: "azure", Image: "azure", Start: startAzure}

func startAzure(t *testing.T, _ *testEnv) *cloud {
	_, actions := azuretest.Documented()
	azure := azuretest.New(azuretest.Config{Actions: actions, Boots: true})
	api := httptest.NewServer(azure)
	t.Cleanup(func() {
		api.Close()
		for _, violation := range azure.Violations() {
			t.Errorf("violation of Azure's API: %s", violation)
		}
	})
	return &cloud{
		Instances: func() (all []instance) {
			for _, vm := range azure.Guests() {
				all = append(all, azureInstance(vm))
			}
			return all
		},
		Copies: azure.Captured, Metadata: azure.ServeGuest, PoweredOff: func(name string) { azure.PowerOff(name) },
		Account: account{
			FillIn: map[string]string{"azure": fmt.Sprintf(
				"{subscription: %s, resourceGroup: %s, region: %s, management: {url: %q}, unauthenticated: true}",
				azuretest.Subscription, azuretest.Group, azuretest.Region, api.URL)},
			Bakes: true, Reclaim: azure.Preempt,
			Checks: []check{
				{"readlink /run/cloud-init/cloud-id", "/run/cloud-init/cloud-id-azure"},
				{"[ $(findmnt -no SOURCE /mnt) -ef /dev/disk/cloud/azure_resource-part1 ] && echo mounted", "mounted"},
				{"chronyc -c tracking | cut -d, -f2", "PHC0"},
			},
			After: map[string]func(*journey){
				"disks": func(j *journey) {
					j.apply("swap: {path: /mnt/swapfile, sizeMib: 16}")
					azureExpectProvisioned(j, azure)
				},
				"replace": func(j *journey) { azureExpectProvisioned(j, azure) },
			},
		},
	}
}

// azureExpectProvisioned expects that waagent has accepted a new machine, and has had no reason to restart its network.
func azureExpectProvisioned(j *journey, azure *azuretest.Server) {
	j.expect(check{`sed -n 's/.*setting the system hostname to //p' /var/log/cloud-init.log | sort -u`, "app-1"})
	g := j.guest()
	j.eventually("waagent has reported that the machine is ready", func() error {
		if health := azure.Guests()[g.instance().ID].Health; health != "Ready" {
			return fmt.Errorf("the last report is %s", health)
		}
		_, err := g.shell("ls /var/lib/waagent/provisioned /var/lib/waagent/published_hostname")
		return err
	})
	j.expect(check{"grep 'Detected hostname change' /var/log/waagent.log", ""})
}

// azureInstance places the disks as waagent's 66-azure-storage.rules expects them. The lease has the routes of the real one that
// cloud-init's pull request 5146 quotes, and names the wire server in option 245 (DataSourceAzure.py).
func azureInstance(vm azuretest.Guest) instance {
	device := func(controller string, lun int) string {
		return fmt.Sprintf("scsi-hd,bus=%s.0,scsi-id=0,lun=%d,vendor=Msft,product=Virtual Disk", controller, lun)
	}
	disks := []disk{
		{ID: vm.Root.Name, GiB: vm.Root.GiB, From: vm.Image, Device: device("system", 0)},
		{ID: vm.Name + "-resource", GiB: 1, Format: azurePartition, Device: device("system", 1)},
	}
	for _, d := range vm.Data {
		disks = append(disks, disk{ID: d.Name, GiB: d.GiB, Device: device("data", d.LUN)})
	}
	gateway := vm.Address.Masked().Addr().Next()
	via := gateway.String()
	return instance{
		ID: vm.Name, Running: vm.Running, Restarts: vm.Restarts, Disks: disks,
		Cards: []card{{MAC: net.HardwareAddr(vm.MAC).String(), Address: vm.Address, Gateway: gateway, Lease: &lease{
			Routes: []route{{"0.0.0.0/0", via}, {"168.63.129.16/32", via}, {"169.254.169.254/32", via}},
			DNS:    []string{servicesAddress}, Domain: "example.ax.internal.cloudapp.net",
			Options: map[byte][]byte{245: netip.MustParseAddr(servicesAddress).AsSlice()},
		}}},
		Hardware: func(dir string) ([]string, error) { return azureHardware(vm, dir) },
	}
}

// azureHardware returns the asset tag by which cloud-init knows Azure (sources/helpers/azure.py), the two controllers and the CD.
func azureHardware(vm azuretest.Guest, dir string) ([]string, error) {
	arguments := []string{
		"-uuid", vm.UUID, "-smbios", "type=1,manufacturer=Microsoft Corporation,product=Virtual Machine",
		"-smbios", "type=3,asset=7783-7084-3265-9085-8269-3286-77",
		"-device", "virtio-scsi-pci,id=system,addr=0x1a", "-device", "virtio-scsi-pci,id=data,addr=0x1b",
	}
	if vm.Environment == "" {
		return arguments, nil
	}
	environment, cd := filepath.Join(dir, "ovf-env.xml"), filepath.Join(dir, "cd")
	if err := os.WriteFile(environment, []byte(vm.Environment), 0o600); err != nil {
		return nil, err
	}
	_, err := runProgram("genisoimage", "-quiet", "-udf", "-o", cd, environment)
	return append(arguments,
		"-drive", "if=none,id=cd,media=cdrom,format=raw,file="+cd, "-device", "scsi-cd,drive=cd,bus=system.0,scsi-id=0,lun=2"), err
}

// azurePartition gives a resource disk of 1 GiB its partition. The real one also holds an empty NTFS, which cloud-init overwrites.
func azurePartition(path string) error {
	const firstEntry, ntfs, firstSector, sectors = 446, 7, 2048, 1<<21 - 4096
	record := [512]byte{firstEntry + 4: ntfs, 510: 0x55, 511: 0xaa}
	binary.LittleEndian.PutUint32(record[firstEntry+8:], firstSector)
	binary.LittleEndian.PutUint32(record[firstEntry+12:], sectors)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(record[:])
	return errors.Join(err, f.Close())
}
