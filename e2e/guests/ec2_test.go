//go:build machine

package guests

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
)

// TestEC2 runs the common scenario (see runJourney) on QEMU guests behind a fake EC2 API.
func TestEC2(t *testing.T) { runJourney(t, ec2Profile) }

// ec2Profile is a Nitro instance in the default VPC. Its network card is virtio, because QEMU has no Elastic Network Adapter.
var ec2Profile = profile{Name: "aws", Image: "ec2", Start: startEC2}

// The resolver is at the VPC's range plus two (Amazon VPC User Guide, "Subnet CIDR blocks").
const ec2Resolver, ec2Domain = "172.31.0.2", "eu-central-1.compute.internal"

// ec2PrivateName is known only to the VPC's resolver.
const ec2PrivateName = "ip-172-31-0-2." + ec2Domain

func startEC2(t *testing.T, w *testEnv) *cloud {
	ebs := filepath.Join(t.TempDir(), "ebs.so")
	if _, err := runProgram("gcc", "-std=gnu2x", "-shared", "-fPIC", "-o", ebs, "testdata/ebs.c"); err != nil {
		t.Fatal(err)
	}
	w.addAddress(ec2Resolver)
	ec2 := ec2test.Start(t, ec2test.Config{})
	existing := func() []ec2test.Instance {
		return slices.DeleteFunc(ec2.Instances(), func(i ec2test.Instance) bool { return i.State == "terminated" })
	}
	return &cloud{
		Instances: func() (all []instance) {
			for _, i := range existing() {
				// An instance that has ended in the meantime has no volumes.
				if disks := ec2Disks(i, ec2.Volumes()); len(disks) > 0 {
					all = append(all, instance{
						ID: i.ID, Running: i.Alive(), Restarts: i.Reboots + i.Starts, Cards: []card{ec2Card(i)}, Disks: disks,
						Hardware: func(string) ([]string, error) { return ec2Firmware(i), nil },
					})
				}
			}
			return all
		},
		Copies: ec2.ImageSources,
		Metadata: func(id string, w http.ResponseWriter, r *http.Request) {
			for _, i := range existing() {
				if i.ID == id {
					serveEC2Metadata(i, w, r)
				}
			}
		},
		PoweredOff: func(id string) { _ = ec2.PowerOff(id) }, // It may have been terminated already.
		Names:      map[string]string{ec2PrivateName: ec2Resolver},
		QEMUEnv:    []string{"LD_PRELOAD=" + ebs},
		Account:    ec2Account(ec2, "http://"+w.serve("127.0.0.1:0", ec2)),
	}
}

func ec2Account(ec2 *ec2test.Server, url string) account {
	// Amazon's own udev rules make these links from the controllers' data.
	volumesHaveTheirPaths := func(j *journey) {
		j.expect(check{"findmnt -no TARGET /dev/sdf; findmnt -no TARGET /dev/sdg", "/srv/small\n/mnt/large"})
	}
	return account{
		FillIn: map[string]string{"aws": fmt.Sprintf("{region: eu-central-1, ec2: {url: %q}, ssm: {url: %[1]q}, sts: {url: %[1]q}}", url)},
		Env:    []string{"AWS_ACCESS_KEY_ID=" + ec2.Config().AccessKeyID, "AWS_SECRET_ACCESS_KEY=" + ec2.Config().SecretAccessKey},
		Bakes:  true,
		Reclaim: func(id string) error {
			// The servers can then learn of the notice only from the machine.
			ec2.Deny("DescribeSpotInstanceRequests", true)
			return ec2.InterruptSpot(id, time.Now().Add(2*time.Minute))
		},
		Checks: []check{
			{"readlink /run/cloud-init/cloud-id", "/run/cloud-init/cloud-id-aws"},
			{"grep -cE 'Giving up on md|Timed out, no response' /var/log/cloud-init.log", "0"},
			{"getent hosts " + ec2PrivateName + " | cut -d' ' -f1", ec2Resolver},
		},
		After: map[string]func(*journey){
			"disks":   volumesHaveTheirPaths,
			"replace": volumesHaveTheirPaths,
			"lease":   func(j *journey) { j.expect(check{"cat /sys/class/net/eth0/mtu", "9001"}) },
		},
	}
}

// ec2Firmware returns the QEMU arguments by which cloud-init recognises EC2: a serial number and a UUID that are equal and begin with
// ec2 (identify_aws in DataSourceEc2.py).
func ec2Firmware(i ec2test.Instance) []string {
	uuid := "ec2e1916-9099-7caf-fd21-" + i.ID[len(i.ID)-12:]
	return []string{"-uuid", uuid, "-smbios", "type=1,manufacturer=Amazon EC2,product=" + i.Type + ",serial=" + uuid}
}

// ec2Card is in a default subnet, whose router has the first address (Amazon VPC User Guide, "Subnet CIDR blocks"). The MTU and the other
// options are those of leases that users of EC2 have published.
func ec2Card(i ec2test.Instance) card {
	address := netip.PrefixFrom(i.Address, 20)
	return card{
		Address: address, Gateway: address.Masked().Addr().Next(), MTU: 9001,
		Lease: &lease{DNS: []string{ec2Resolver}, Hostname: ec2Hostname(i), Domain: ec2Domain},
	}
}

func ec2Hostname(i ec2test.Instance) string {
	return "ip-" + strings.ReplaceAll(i.Address.String(), ".", "-")
}

// ec2Disks gives each volume an NVMe controller; testdata/ebs.c explains the serial numbers. EC2 promises no order of the controllers
// (Amazon EBS User Guide, "Amazon EBS volumes and NVMe"), so the data volumes come last to first.
func ec2Disks(i ec2test.Instance, volumes []ec2test.Volume) (disks []disk) {
	slices.SortFunc(volumes, func(a, b ec2test.Volume) int { return cmp.Compare(b.Device, a.Device) })
	for _, v := range volumes {
		d := disk{ID: v.ID, GiB: v.Size, Device: "nvme,serial=" + strings.Replace(v.ID, "-", "", 1) + v.Device}
		switch {
		case v.Instance != i.ID:
		case v.ID == i.RootVolume:
			d.From = i.Image
			disks = slices.Insert(disks, 0, d)
		default:
			disks = append(disks, d)
		}
	}
	return disks
}
