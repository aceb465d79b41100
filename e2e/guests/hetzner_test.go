//go:build machine

package guests

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/e2e/support/hetznertest"
)

var hetznerProfile = profile{
	Name: "hetzner", Image: "hetzner", KernelArguments: "net.ifnames=1", Start: startHetzner,
	// No command makes dhclient renew, so both clients start again with a short time until their next renewal.
	RenewLease: `set -e; echo 'supersede dhcp-renewal-time 30;' >>/etc/dhcp/dhclient.conf
		kill $(cat /run/dhclient.eth0.pid)
		dhclient -4 -pf /run/dhclient.eth0.pid -lf /var/lib/dhcp/dhclient.eth0.leases eth0
		systemctl restart 'hc-net-ifup@*'`,
}

// TestHetzner runs the common scenario (see runJourney) on QEMU guests behind a fake Hetzner API.
func TestHetzner(t *testing.T) { runJourney(t, hetznerProfile) }

// A machine without a public address gets its default route and its resolvers from the provider's first-boot script.
func TestPrivateHetzner(t *testing.T) {
	j := startJourney(t, hetznerProfile)
	j.manifest = strings.NewReplacer(
		"publicAddress: true", "publicAddress: false",
		"  provider: hetzner #", "  dnsServers: ["+servicesAddress+"]\n  provider: hetzner #",
	).Replace(j.manifest)
	j.stage(t, "disks", j.ensureDisks)
	j.stage(t, "reboot", j.reboot)
}

type hetznerProject struct {
	*hetznertest.Server
	world *testEnv
}

func startHetzner(t *testing.T, w *testEnv) *cloud {
	h := hetznerProject{hetznertest.New(hetznertest.Config{Boot: 3 * time.Second, RealGuests: true}), w}
	h.Do(func(p *hetznertest.Project) {
		p.Networks[0].Routes = []schema.NetworkRoute{{Destination: "0.0.0.0/0", Gateway: "10.0.15.254"}}
	})
	t.Cleanup(func() {
		h.Do(func(p *hetznertest.Project) {
			if len(p.Violations) > 0 {
				t.Errorf("violations of Hetzner's API: %q", p.Violations)
			}
		})
	})
	return &cloud{
		Instances: h.instances, Copies: h.snapshots, Metadata: h.metadata,
		PoweredOff: func(id string) {
			h.withServer(id, func(_ *hetznertest.Project, s *schema.Server) { s.Status = "off" })
		},
		Names: map[string]string{"ntp.hetzner.com": internetAddress},
		Account: account{
			FillIn: map[string]string{"hetzner": fmt.Sprintf(`{region: eu-central, api: {url: "http://%s/v1"}}`, w.serve("127.0.0.1:0", h))},
			Env:    []string{"HCLOUD_TOKEN=" + hetznertest.Token},
			Bakes:  true,
			Checks: []check{
				{"readlink /run/cloud-init/cloud-id", "/run/cloud-init/cloud-id-hetzner"},
				{`awk -F: '$1 == "root" {print $2, ($3 == 0 ? "expired" : "current")}' /etc/shadow`, "* current"},
				{"getent ahostsv4 0.debian.pool.ntp.org | awk '{print $1; exit}'", internetAddress},
				{"ip route show default | wc -l", "1"},
				{"journalctl -b -q -o cat -u nginx | grep 'Cannot assign'", ""},
			},
			After: map[string]func(*journey){
				"disks": hetznerListenPrivately,
				"lease": func(j *journey) { j.sh("sed -i '/^supersede dhcp-renewal-time/d' /etc/dhcp/dhclient.conf") },
			},
		},
	}
}

// hetznerListenPrivately makes nginx fail at the next boot, unless the private address is there before services start.
func hetznerListenPrivately(j *journey) {
	j.sh(fmt.Sprintf("echo 'server { listen %s:8080; }' >/etc/nginx/conf.d/private.conf", j.machine().Status.Address))
}

func (h hetznerProject) withServer(id string, f func(*hetznertest.Project, *schema.Server)) {
	h.Do(func(p *hetznertest.Project) {
		if n, _ := strconv.ParseInt(id, 10, 64); p.Servers[n] != nil {
			f(p, p.Servers[n])
		}
	})
}

func (h hetznerProject) instances() (all []instance) {
	h.Do(func(p *hetznertest.Project) {
		for id, s := range p.Servers {
			if len(s.PrivateNet) == 0 {
				continue // It is still being created.
			}
			if g := h.world.guestAt(s.PrivateNet[0].IP); p.AskedToShutDown[id] && s.Status == "running" && g != nil && !g.powered() {
				s.Status = "off"
			}
			all = append(all, instance{
				ID: fmt.Sprint(id), Running: s.Status == "running" && !p.AskedToShutDown[id], Restarts: p.Resets[id],
				Cards: hetznerCards(s), Disks: hetznerDisks(p, s),
				// cloud-init's DataSourceHetzner.py demands this vendor, and the server's ID as the serial.
				Hardware: func(string) ([]string, error) {
					return []string{"-smbios", fmt.Sprint("type=1,manufacturer=Hetzner,serial=", id), "-device", "virtio-scsi-pci,id=scsi"}, nil
				},
			})
		}
	})
	return all
}

// hetznerDisks names volumes as hc-utils expects them (99-hc-volume-automount.rules). Hetzner's real LUN order could not be verified,
// so the LUNs are in reverse order of creation, to show that nothing relies on it.
func hetznerDisks(p *hetznertest.Project, s *schema.Server) []disk {
	disks := []disk{{ID: fmt.Sprint(s.ID), From: fmt.Sprint(p.Created[s.ID].Image.ID), Device: "scsi-hd,bus=scsi.0,scsi-id=0,lun=0"}}
	for n, id := range s.Volumes {
		disks = append(disks, disk{
			ID: fmt.Sprint(id), GiB: p.Volumes[id].Size,
			Device: fmt.Sprintf("scsi-hd,bus=scsi.0,scsi-id=0,lun=%d,vendor=HC,product=Volume,serial=%d", 16-n, id),
		})
	}
	return disks
}

// hetznerCards follows the routing tables that customers have published. Both addresses are /32, and the private card is told of neither
// a default route nor resolvers. The public gateway is 172.31.1.1 at Hetzner, but that range is EC2's here.
func hetznerCards(s *schema.Server) []card {
	const gateway = "10.0.0.1"
	suffix := fmt.Sprintf(":%02x:%02x", byte(s.ID>>8), byte(s.ID))
	private := card{
		MAC: "86:00:00:00" + suffix, Address: netip.MustParsePrefix(s.PrivateNet[0].IP + "/32"), Gateway: netip.MustParseAddr(gateway), MTU: 1450,
		Lease: &lease{NoRouter: true, Routes: []route{
			{gateway + "/32", "0.0.0.0"}, {"10.0.0.0/16", gateway},
			// These stand for the customer's own routes to the servers and the other clouds.
			{"10.0.0.0/8", gateway}, {"172.31.0.0/16", gateway},
		}},
	}
	if s.PublicNet.IPv4.IP == "" {
		// Such a server reads its metadata too (hetznercloud/cli, issue 511). That DHCP announces the route could not be checked.
		private.Lease.Routes = append(private.Lease.Routes, route{servicesAddress + "/32", gateway})
		return []card{private}
	}
	public := card{
		MAC: "96:00:00:00" + suffix, Address: netip.MustParsePrefix(s.PublicNet.IPv4.IP + "/32"), Gateway: netip.MustParseAddr("172.30.1.1"),
		Lease: &lease{DNS: []string{servicesAddress}},
	}
	return []card{public, private}
}

func (h hetznerProject) snapshots() map[string]string {
	disks := map[string]string{}
	h.Do(func(p *hetznertest.Project) {
		for _, image := range p.Images {
			if image.CreatedFrom != nil {
				disks[fmt.Sprint(image.ID)] = fmt.Sprint(image.CreatedFrom.ID)
			}
		}
	})
	return disks
}

// hetznerVendorData follows a copy in canonical/cloud-init, issue 3511. Hetzner says that a server without an SSH key also gets the hash of
// a password (coreos/fedora-coreos-tracker, issue 1324), but the form of that part could not be checked.
const hetznerVendorData = `#cloud-config
fqdn: %s
manage_etc_hosts: true
ssh_pwauth: true
chpasswd: {expire: true, list: ['root:$6$salt$hashOfTheMailedPassword']}
`

// metadata follows an answer in canonical/cloud-init, pull request 1377. It describes only the public card.
func (h hetznerProject) metadata(id string, w http.ResponseWriter, r *http.Request) {
	type object = map[string]any
	pages := map[string][]byte{}
	h.withServer(id, func(p *hetznertest.Project, s *schema.Server) {
		cards := []object{}
		if s.PublicNet.IPv4.IP != "" {
			cards = append(cards, object{
				"type": "physical", "name": "eth0", "mac_address": hetznerCards(s)[0].MAC, "subnets": []object{{"type": "dhcp", "ipv4": true}},
			})
		}
		pages["userdata"] = []byte(p.Created[s.ID].UserData)
		pages["metadata"], _ = json.Marshal(object{ // JSON is YAML too.
			"instance-id": s.ID, "hostname": s.Name, "public-keys": []string{},
			"network-config": object{"version": 1, "config": cards}, "vendor_data": fmt.Sprintf(hetznerVendorData, s.Name),
		})
	})
	if page, ok := pages[strings.TrimPrefix(r.URL.Path, "/hetzner/v1/")]; ok {
		_, _ = w.Write(page) // The guest may have lost power.
	} else {
		http.NotFound(w, r)
	}
}
