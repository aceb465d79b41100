package vsphere

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	vim "github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/simulator/esx"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/e2e/support/vspheretest"
	"github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestMatchOS(t *testing.T) {
	for _, c := range []struct {
		name, guestID, system string
		want                  osMatch
	}{
		{"base", "debian12_64Guest", "debian 12", sameRelease},
		{"base", "debian12_64Guest", "debian 13", noMatch},
		{"debian-amd64", "debian12_64Guest", "debian 12", sameRelease},
		{"Debian 12", "debian11_64Guest", "debian 12", sameRelease},
		{"Debian 12", "debian11_64Guest", "debian 11", noMatch},
		{"ubuntu-noble-24.04-cloudimg", "ubuntu64Guest", "ubuntu 24.04", sameRelease},
		{"ubuntu2204", "ubuntu64Guest", "ubuntu 22.04", sameRelease},
		{"ubuntu2204", "ubuntu64Guest", "ubuntu 24.04", noMatch},
		{"golden", "ubuntu64Guest", "ubuntu 24.04", sameDistribution},
		{"rocky-linux-9.4", "rhel9_64Guest", "rocky 9", sameRelease},
		{"rocky-linux-9.4", "rhel9_64Guest", "rhel 9", noMatch},
		{"AlmaLinux-10", "otherLinux64Guest", "almalinux 10", sameRelease},
		{"golden", "", "plan9 4", noMatch},
	} {
		distribution, release, _ := strings.Cut(c.system, " ")
		system := &provisionrv1.OperatingSystem{Distribution: distribution, Release: release}
		if got := matchOS(c.name, c.guestID, system); got != c.want {
			t.Errorf("%s (%s) as %s: got %d, want %d", c.name, c.guestID, c.system, got, c.want)
		}
	}
	for distribution, id := range guestIDs {
		if id = strings.ReplaceAll(id, "#", "9"); !slices.Contains(types.VirtualMachineGuestOsIdentifier("").Strings(), id) {
			t.Errorf("the API has no guest system %s for %s", id, distribution)
		}
	}
}

func TestAmbiguousTemplateNeedsImageName(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.AddTemplate(t, "debian-12-b", "debian11_64Guest")
		time.Sleep(time.Hour)
		l.AddTemplate(t, "debian-12-a", "debian11_64Guest")
		w := newWish()
		_, err := l.p.Resolve(t.Context(), w)
		l.wantError(err, provider.Invalid, "set image.name to one of debian-12-a, debian-12-b, base")
		w.Os.Release = "13"
		_, err = l.p.Resolve(t.Context(), w)
		l.wantError(err, provider.Invalid, "no template has debian 13")
		w.Image = &provisionrv1.Image{Name: "debian-12-*"}
		if got := l.request(w).Request.GetChoice().GetImageName(); got != "debian-12-a" {
			t.Errorf("got %s, want the newest, debian-12-a", got)
		}
	})
}

func TestImpossibleHardware(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.AddTemplate(t, "odd", "otherGuest", func(spec *types.VirtualMachineConfigSpec) {
			spec.DeviceChange[1].GetVirtualDeviceConfigSpec().Device.GetVirtualDevice().UnitNumber = new(int32(1))
		})
		for wantText, change := range map[string]func(*provisionrv1.Wish){
			"remove hardware.rootDisk": func(w *provisionrv1.Wish) { w.Hardware.RootDisk = &provisionrv1.Disk{Keep: true} },
			"must be thin":             func(w *provisionrv1.Wish) { w.Hardware.Disks[0].Type = "gp3" },
			"speed and encryption":     func(w *provisionrv1.Wish) { w.Hardware.Disks[0].Encrypted = true },
			"room for 14":              func(w *provisionrv1.Wish) { w.Hardware.Disks = slices.Repeat(w.Hardware.Disks, 15) },
			"unit 0":                   func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Name: "odd"} },
		} {
			w := wishWithKeptDisk()
			change(w)
			_, err := l.p.Resolve(t.Context(), w)
			l.wantError(err, provider.Invalid, wantText)
		}
	})
}

func TestZonesNeedThePortGroupAndTheResourcePool(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		var pool *vim.ResourcePool
		// One compute cluster loses its port groups, and the other gets the resource pool "ours".
		l.Admin(t, func(c *vim25.Client, objects *simulator.Registry) (err error) {
			for _, e := range objects.All("ClusterComputeResource") {
				if cluster := e.(*simulator.ClusterComputeResource); cluster.Name == vspheretest.Cluster {
					cluster.Network = nil
				} else {
					top := vim.NewResourcePool(c, *cluster.ResourcePool)
					pool, err = top.Create(t.Context(), "ours", types.DefaultResourceConfigSpec())
				}
			}
			return err
		})
		l.p.spec.ResourcePool = "ours"
		w := newWish()
		if c := l.request(w).Request.GetChoice(); c.GetZone() != vspheretest.OtherCluster || resourcePoolOf(c) != pool.Reference() {
			t.Errorf("got %v, want the pool in %s", c, vspheretest.OtherCluster)
		}
		w.Placement = &provisionrv1.Placement{Zones: []string{vspheretest.Cluster}}
		_, err := l.p.Resolve(t.Context(), w)
		l.wantError(err, provider.Invalid, "does not have port group")
	})
}

func TestNetworkValidationAndMissingDNSWarning(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for wantText, spec := range map[string]*provisionrv1.NetworkSpec{
			"set the Network's id to one of DC0_DVPG0, VM Network": {Cidr: "10.0.0.0/24"},
			"set cidr":    {Id: "VM Network"},
			"set managed": {Id: "VM Network", Cidr: "fd00::/64"},
		} {
			_, err := l.p.EnsureNetwork(t.Context(), &provisionrv1.Network{Spec: spec})
			l.wantError(err, provider.Invalid, wantText)
		}
		w := newWish()
		w.Network = testNetwork(true)
		offer, err := l.p.Resolve(t.Context(), w)
		l.must(err)
		if len(offer.GetWarnings()) != 1 || !strings.Contains(offer.GetWarnings()[0], "dnsServers") {
			t.Errorf("got the warnings %q, want one about dnsServers", offer.GetWarnings())
		}
	})
}

func TestCheckNamesPrivilegesAndSpace(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.Denied = []string{"VirtualMachine.Interact.Reset", "Resource.AssignVMToPool", "Network.Assign"}
		check := func(w *provisionrv1.Wish, freeGiB int64, want ...string) {
			t.Helper()
			l.withDatastore(func(d *simulator.Datastore) { d.Summary.FreeSpace = freeGiB * gib })
			var got []string
			for _, f := range l.p.Check(t.Context(), w, nil) {
				if f.GetOutcome() != provisionrv1.ProviderFinding_OUTCOME_OK {
					got = append(got, strings.TrimPrefix(f.GetOutcome().String(), "OUTCOME_")+" "+f.GetSubject())
				}
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("findings (-want +got):\n%s", diff)
			}
		}
		// The resource pool's privilege is reported twice, once for each compute cluster.
		check(newWish(), 1, "MISSING VirtualMachine.Interact.Reset", "MISSING Network.Assign",
			"MISSING Resource.AssignVMToPool", "MISSING Resource.AssignVMToPool", "MISSING GiB on datastore LocalDS_0")
		l.Denied = nil
		check(newWish(), 5, "WARNING GiB on datastore LocalDS_0")
		check(newWish(), 50)
		check(provider.WithImage(newWish(), "gone"), 50, "UNKNOWN privileges on the template")
	})
}

func TestPrivilegesExist(t *testing.T) {
	// The simulator's roles were recorded from a real host.
	known := vim.AuthorizationRoleList(esx.RoleList).ByName("Admin").Privilege
	for _, id := range permissions.VSphere.Names() {
		if !slices.Contains(known, id) {
			t.Errorf("there is no privilege %s", id)
		}
	}
}
