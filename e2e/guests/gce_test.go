//go:build machine

package guests

import (
	"fmt"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/internal/api/permissions"
)

// TestGCE runs the common scenario (see runJourney) on QEMU guests behind a fake Compute Engine API.
func TestGCE(t *testing.T) { runJourney(t, gceProfile) }

var gceProfile = profile{
	Name: "gce", Image: "gce", Start: startGCE,
	// On real images, Google's hostname hook runs after a DHCP renewal only with dhclient. Run it explicitly to test that harder case.
	RenewLease: "networkctl renew eth0 && google_set_hostname",
}

const (
	gceProject = "test-project"
	// gceProjectKey belongs to a member of the project whom no manifest names.
	gceProjectKey = "colleague:ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g colleague"
	// gceShowColleagueAccess is a command that prints that member's access to a machine: the type of the authorized key, and "root" if sudo
	// works.
	gceShowColleagueAccess = "echo $(grep -so ssh-ed25519 /home/colleague/.ssh/authorized_keys; runuser -u colleague -- sudo -n id -un 2>/dev/null)"
)

func startGCE(t *testing.T, _ *testEnv) *cloud {
	s := gcetest.Start(t, gcetest.Config{Project: gceProject, ProjectMetadata: map[string]string{"ssh-keys": gceProjectKey}})
	return &cloud{
		Instances: func() (all []instance) {
			for _, i := range s.Instances() {
				all = append(all, gceInstance(s, &i))
			}
			return all
		},
		Copies: func() map[string]string {
			copies := map[string]string{}
			for _, image := range s.MadeImages() {
				copies[image.Name] = path.Base(image.SourceDisk)
			}
			return copies
		},
		Metadata: func(name string, w http.ResponseWriter, r *http.Request) {
			s.ServeMetadata(name, macOf(netip.MustParseAddrPort(r.RemoteAddr).Addr()), w, r)
		},
		PoweredOff: func(name string) { s.PowerOff(name) },
		Names:      map[string]string{"metadata.google.internal": servicesAddress},
		Account: account{
			FillIn: map[string]string{
				"gce": fmt.Sprintf("{project: %s, region: %s, compute: {url: %q}, unauthenticated: true}", gceProject, gcetest.Region, s.URL),
			},
			Bakes: true,
			// The preemption is announced only through the metadata server, so a replacement shows that the agent read it there.
			Reclaim: func(name string) error { s.AnnouncePreemption(name); return nil },
			Checks: []check{
				{"ip -4 -o address show eth0 | grep -o '/[0-9]*'; cat /sys/class/net/eth0/mtu", "/32\n1460"},
				{"hostname; grep -c 'Added by Google' /etc/hosts", "app-1\n2"},
				{"systemctl is-system-running --wait; systemctl is-active google-guest-agent google-startup-scripts", "running\nactive\nactive"},
				{gceShowColleagueAccess, ""},
			},
			After: map[string]func(*journey){"disks": func(j *journey) { gceCheckProjectKeys(j, s) }},
		},
	}
}

// gceInstance describes the virtual hardware of an instance. It has the product name that cloud-init's DataSourceGCE.py expects. A
// disk's serial is its device name, as 65-gce-disk-naming.rules of GoogleCloudPlatform/guest-configs expects. The data disks are
// attached in reverse order, to catch code that relies on their order.
func gceInstance(s *gcetest.Server, i *compute.Instance) instance {
	made := instance{
		ID: i.Name, Running: i.Status == "RUNNING", Restarts: s.Resets(i.Name) + s.Starts(i.Name), Cards: []card{gceCard(i)},
		Hardware: func(string) ([]string, error) {
			return []string{"-smbios", "type=1,manufacturer=Google,product=Google Compute Engine", "-device", "virtio-scsi-pci,id=scsi"}, nil
		},
	}
	const device = "scsi-hd,bus=scsi.0,scsi-id=%d,vendor=Google,product=PersistentDisk,serial=%s"
	for n, d := range i.Disks {
		target := 1 + (len(i.Disks)-n)%len(i.Disks)
		made.Disks = append(made.Disks, disk{ID: path.Base(d.Source), GiB: int(d.DiskSizeGb), Device: fmt.Sprintf(device, target, d.DeviceName)})
	}
	made.Disks[0].From = path.Base(s.Requested(i.Name)[0].Disks[0].InitializeParams.SourceImage)
	return made
}

// gceCard follows the sample lease in Compute Engine's "Overview of internal DNS". That sample has no custom host name, and whether one
// changes the domains was not checked.
func gceCard(i *compute.Instance) card {
	const gateway, domainSearch = "10.156.0.1", 119
	domain := path.Base(i.Zone) + ".c." + gceProject + ".internal"
	var search []byte
	for label := range strings.SplitSeq(domain+"..c."+gceProject+".internal..google.internal.", ".") { // An empty label ends a name.
		search = append(append(search, byte(len(label))), label...)
	}
	return card{
		Address: netip.MustParsePrefix(i.NetworkInterfaces[0].NetworkIP + "/32"), Gateway: netip.MustParseAddr(gateway), MTU: 1460,
		Lease: &lease{
			Duration: time.Hour, Routes: []route{{gateway + "/32", "0.0.0.0"}, {"0.0.0.0/0", gateway}},
			DNS: []string{servicesAddress}, NTP: []string{servicesAddress},
			Hostname: i.Hostname, Domain: domain, Options: map[byte][]byte{domainSearch: search},
		},
	}
}

// gceCheckProjectKeys lets the project-wide SSH keys onto the machine while the servers may not change its metadata, which `provider check`
// must report. Once they have the permission, the servers must block the keys again.
func gceCheckProjectKeys(j *journey, s *gcetest.Server) {
	name := j.guest().instance().ID
	expect := func(access, finding string) {
		j.eventually("Google's agent has followed the metadata", func() error {
			if got := j.sh("set +e; " + gceShowColleagueAccess); got != access {
				return fmt.Errorf("the colleague has %q, want %q", got, access)
			}
			return nil
		})
		if out, err := j.tryCLI("provider", "check", "gce", "--pool", "app"); !strings.Contains(out, finding) {
			j.t.Errorf("the provider's check does not say %q: %v\n%s", finding, err, out)
		}
	}
	s.SetPermissions(slices.DeleteFunc(permissions.GCE.Names(), func(name string) bool { return name == "compute.instances.setMetadata" }))
	s.SetMetadata(name, "block-project-ssh-keys", "false")
	expect("ssh-ed25519 root", "still give root on app-1")
	s.SetPermissions(permissions.GCE.Names())
	s.SetMetadata(name, "owner", "ada") // A change of the metadata ends the servers' pause after a refusal.
	expect("", "all machines block them")
}
