package openstack

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/provisionr/provisionr/e2e/support/openstacktest"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestKeptDisks runs the conformance suite's cases for kept disks, restarts and starts against the in-memory fake.
// Safeguard: A kept disk outlives its machine, and the slot's next machine gets it.
func TestKeptDisks(t *testing.T) {
	c := newFakeCloud()
	skipped := map[providertest.Case]string{providertest.DiskZone: "the fake offers no choice in another zone"}
	for _, other := range providertest.Cases() {
		if !slices.Contains(providertest.KeptDisks(), other) && other != providertest.Restart && other != providertest.Start {
			skipped[other] = "covered by other tests"
		}
	}
	providertest.Run(t, providertest.Config{
		New: c.provider, Timeout: 10 * time.Second, Without: skipped,
		Network: &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: "lab", Generation: 1}, Spec: &provisionrv1.NetworkSpec{Cidr: "10.88.0.0/24", Managed: true},
		},
		Cloud: providertest.Controls{
			Restarts: c.Restarts, Twin: c.Twin, PowerCuts: c.PowerCuts, PowerOff: c.PowerOff, Fail: c.Fail,
		},
	})
}

// requestWithDisks returns a launch request for slot web-1 with the given data disks. Disks with Keep set are kept for the slot.
func requestWithDisks(machine string, disks ...*provisionrv1.Disk) provider.LaunchRequest {
	r := testRequest()
	r.MachineId, r.Address = machine, ""
	r.Choice = &provisionrv1.Choice{Image: "img", Type: "small", Network: "net", Subnet: "sub"}
	r.Hardware = &provisionrv1.Hardware{Disks: disks}
	for n, d := range disks {
		if d.GetKeep() {
			r.KeptDisks = append(r.KeptDisks, uint32(n+1))
		}
	}
	return provider.LaunchRequest{Request: r}
}

func diskToKeep(gib uint32) *provisionrv1.Disk { return &provisionrv1.Disk{SizeGib: gib, Keep: true} }

func launch(t *testing.T, p *Provider, request provider.LaunchRequest) provider.Instance {
	t.Helper()
	i, err := p.Launch(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// terminate calls Terminate until the provider lists no more resources.
func terminate(t *testing.T, p *Provider, machine string) {
	t.Helper()
	for range 5 {
		if err := p.Terminate(t.Context(), machine, ""); err != nil {
			t.Fatal(err)
		}
		all, err := p.list(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if len(all) == 0 {
			return
		}
	}
	t.Fatal("resources are still listed after five calls of Terminate")
}

func listKeptDisks(t *testing.T, p *Provider) []*provisionrv1.KeptDisk {
	t.Helper()
	all, err := p.KeptDisks(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(all, func(a, b *provisionrv1.KeptDisk) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return all
}

// A guest numbers disks in the order in which they are attached, so a temporary disk must not be attached before a kept disk with a
// lower number.
func TestDisksAreAttachedInOrder(t *testing.T) {
	c := newFakeCloud()
	p := c.provider(t, "c1").(*Provider)
	launch(t, p, requestWithDisks("m-1", &provisionrv1.Disk{SizeGib: 1}, diskToKeep(2), &provisionrv1.Disk{SizeGib: 3}))
	var sizes []int
	for _, v := range c.Guests()[0].Volumes {
		sizes = append(sizes, v.Size)
	}
	if !slices.Equal(sizes, []int{1, 2, 3}) {
		t.Errorf("the guest's disks have %v GiB, want [1 2 3]", sizes)
	}
	terminate(t, p, "m-1")
	all := listKeptDisks(t, p)
	onlyDisk2 := len(all) == 1 && all[0].GetNumber() == 2 && all[0].GetMachine() == ""
	if len(c.Volumes) != 1 || !onlyDisk2 {
		t.Errorf("got the kept disks %v and %d volumes, want only disk 2, detached", all, len(c.Volumes))
	}
}

// A launch request of an earlier release has no KeptDisks, so Nova creates its volumes without metadata. The slot's next machine must
// still inherit them.
func TestUnmarkedDisksAreInherited(t *testing.T) {
	c := newFakeCloud()
	p := c.provider(t, "c1").(*Provider)
	old := requestWithDisks("m-1", &provisionrv1.Disk{SizeGib: 1}, diskToKeep(2), diskToKeep(3))
	old.Request.KeptDisks = nil
	i := launch(t, p, old)
	// A volume that a user attached must not become a kept disk.
	c.Volumes["mine"] = &openstacktest.Volume{
		ID: "mine", Name: "backup", Status: "in-use", Zone: "az1", Size: 9, Server: i.ProviderID, Device: "/dev/vdaa",
	}
	terminate(t, p, "m-1")
	all := listKeptDisks(t, p)
	if len(all) != 2 || all[0].GetNumber() != 2 || all[0].GetSizeGib() != 2 || all[1].GetNumber() != 3 || all[0].GetSlot() != "web-1" {
		t.Fatalf("kept disks = %v, want disks 2 and 3 of web-1", all)
	}
	launch(t, p, requestWithDisks("m-2", &provisionrv1.Disk{SizeGib: 1}, diskToKeep(2), diskToKeep(3)))
	next := listKeptDisks(t, p)
	bothAttached := len(next) == 2 && next[0].GetMachine() == "m-2" && next[1].GetMachine() == "m-2"
	if !bothAttached || next[0].GetId() != all[0].GetId() {
		t.Errorf("kept disks = %v, want %v attached to m-2", next, all)
	}
}

// A kept root disk, and the kept disks of a pruned duplicate server, get the number 0, which no later machine inherits.
func TestRootAndDuplicateDisksAreNotInherited(t *testing.T) {
	c := newFakeCloud()
	p := c.provider(t, "c1").(*Provider)
	request := requestWithDisks("m-1", diskToKeep(2))
	request.Request.KeptDisks = nil
	request.Request.Hardware.RootDisk = diskToKeep(0)
	request.Request.Choice.Extra = map[string]string{extraRootGib: "5"}
	first := launch(t, p, request)
	s, err := p.open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	// Create a duplicate server, and prune it.
	body, hints := s.serverBody(request, c.Servers[first.ProviderID].Port)
	if _, err := servers.Create(t.Context(), s.compute, body, hints).Extract(); err != nil {
		t.Fatal(err)
	}
	if err := p.Prune(t.Context(), "m-1", first.ProviderID); err != nil {
		t.Fatal(err)
	}
	terminate(t, p, "m-1")
	numbers := map[uint32]int{}
	for _, d := range listKeptDisks(t, p) {
		numbers[d.GetNumber()]++
	}
	// Both root disks and the duplicate's data disk have the number 0.
	if want := map[uint32]int{0: 3, 1: 1}; !maps.Equal(numbers, want) {
		t.Errorf("count of kept disks by number = %v, want %v", numbers, want)
	}
}

// If Cinder has the same zones as Nova, a machine without a zone is launched in the zone of its kept disk. Otherwise a disk has no
// zone.
func TestDiskZones(t *testing.T) {
	for _, test := range []struct {
		name, firstMachineZone, wantDiskZone string
		volumeZones                          []string
	}{
		{"same zones as Nova", "az2", "az2", []string{"az1", "az2"}},
		{"unrelated zones", "az2", "", []string{"nova"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newFakeCloud()
			c.VolumeZones, c.AttachesAcrossZones = test.volumeZones, test.wantDiskZone == ""
			p := c.provider(t, "c1").(*Provider)
			request := requestWithDisks("m-1", diskToKeep(1))
			request.Request.Choice.Zone = test.firstMachineZone
			launch(t, p, request)
			terminate(t, p, "m-1")
			if all := listKeptDisks(t, p); len(all) != 1 || all[0].GetZone() != test.wantDiskZone {
				t.Fatalf("kept disks = %v, want one in zone %q", all, test.wantDiskZone)
			}
			launch(t, p, requestWithDisks("m-2", diskToKeep(1)))
			if all := listKeptDisks(t, p); len(all) != 1 || all[0].GetMachine() != "m-2" {
				t.Errorf("kept disks = %v, want one attached to m-2", all)
			}
		})
	}
}

// If two launches of a machine create the same disk concurrently, only one of the volumes remains.
func TestLaunchesAgreeOnADisk(t *testing.T) {
	c := newFakeCloud()
	p := c.provider(t, "c1").(*Provider)
	c.VolumeCreated = func(v openstacktest.Volume) {
		v.ID = "0-other" // sorts before the first volume's ID
		c.Volumes[v.ID] = &v
	}
	launch(t, p, requestWithDisks("m-1", diskToKeep(1)))
	_ = listKeptDisks(t, p) // The fake completes a deletion after the next read.
	if all := listKeptDisks(t, p); len(all) != 1 || all[0].GetId() != "0-other" || all[0].GetMachine() != "m-1" {
		t.Errorf("kept disks = %v, want only 0-other, attached to m-1", all)
	}
}
