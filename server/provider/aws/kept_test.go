package aws

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// requestWithDisks returns a launch request for slot zk-1, with one ordinary data disk (/dev/sdf) followed by the given number of kept
// disks (/dev/sdg and on), which outlive the machine. If slotOwned is true, the kept disks belong to the slot and pass from one machine
// to the next. Otherwise they are legacy disks, which are created with the instance.
func requestWithDisks(t *testing.T, p *Provider, machineID string, kept int, slotOwned bool) provider.LaunchRequest {
	t.Helper()
	disks := []*provisionrv1.Disk{{SizeGib: 5}}
	for range kept {
		disks = append(disks, &provisionrv1.Disk{SizeGib: 10, Keep: true})
	}
	r := requestFor(t, p, machineID, &provisionrv1.Wish{
		Hardware: &provisionrv1.Hardware{Disks: disks}, Placement: &provisionrv1.Placement{Zones: []string{p.config.Spec.GetRegion() + "a"}},
	})
	for n := range kept {
		if slotOwned {
			r.Request.KeptDisks = append(r.Request.KeptDisks, uint32(n+2))
		}
	}
	return r
}

// keptVolumes returns the IDs of the volumes that will outlive an instance, by device name.
func (c *fakeEC2) keptVolumes(instance string) map[string]string {
	found := map[string]string{}
	for _, v := range c.Volumes() {
		if v.Instance == instance && !v.DeleteOnTermination {
			found[v.Device] = v.ID
		}
	}
	return found
}

func launch(t *testing.T, p *Provider, r provider.LaunchRequest) provider.Instance {
	t.Helper()
	i, err := p.Launch(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// TestSlotInheritsLatestLegacyDisks launches and terminates two machines with legacy disks. The slot's next machine must get the disks
// of the second, and cannot be launched while either still exists.
func TestSlotInheritsLatestLegacyDisks(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	var before map[string]string
	for _, machine := range []string{"m-1", "m-2"} {
		i := launch(t, p, requestWithDisks(t, p, machine, 2, false))
		before = c.keptVolumes(i.ProviderID)
		_, err := p.Launch(t.Context(), requestWithDisks(t, p, "m-3", 2, true))
		if provider.KindOf(err) != provider.Held || !strings.Contains(err.Error(), machine) {
			t.Errorf("Launch while %s has the disks: got %v, want a Held error that names that machine", machine, err)
		}
		if err := p.Terminate(t.Context(), machine, i.ProviderID); err != nil {
			t.Fatal(err)
		}
	}
	after := c.keptVolumes(launch(t, p, requestWithDisks(t, p, "m-3", 2, true)).ProviderID)
	sameVolumes := after["/dev/sdg"] == before["/dev/sdg"] && after["/dev/sdh"] == before["/dev/sdh"]
	if len(before) != 2 || len(after) != 2 || !sameVolumes {
		t.Errorf("disks = %v, want the two disks of m-2, %v", after, before)
	}
}

// TestSlotInheritsFromLastSurvivor runs two machines in one slot and terminates the newer first. The slot must inherit the legacy disk
// of the older machine.
func TestSlotInheritsFromLastSurvivor(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	old := launch(t, p, requestWithDisks(t, p, "m-1", 1, false))
	want := c.keptVolumes(old.ProviderID)
	for _, i := range []provider.Instance{launch(t, p, requestWithDisks(t, p, "m-2", 1, false)), old} {
		if err := p.Terminate(t.Context(), i.MachineID, i.ProviderID); err != nil {
			t.Fatal(err)
		}
	}
	next := launch(t, p, requestWithDisks(t, p, "m-3", 1, true))
	if got := c.keptVolumes(next.ProviderID); want["/dev/sdg"] == "" || got["/dev/sdg"] != want["/dev/sdg"] {
		t.Errorf("disks = %v, want %v", got, want)
	}
}

// TestUnnumberedDisks covers an instance that fails before its legacy disks are tagged with their numbers. The next machine inherits a
// single disk. With two disks the order is ambiguous, so the launch is rejected.
func TestUnnumberedDisks(t *testing.T) {
	for kept, want := range map[int]provider.ErrorKind{1: "", 2: provider.Invalid} {
		c := startFakeEC2(t, ec2test.Config{})
		p := c.provider(t, "c1", nil)
		i := launch(t, p, requestWithDisks(t, p, "m-1", kept, false))
		before := c.keptVolumes(i.ProviderID)
		if len(before) != kept {
			t.Fatalf("the first machine has the kept disks %v, want %d", before, kept)
		}
		if err := c.Fail(i.ProviderID); err != nil {
			t.Fatal(err)
		}
		if err := p.Terminate(t.Context(), "m-1", i.ProviderID); err != nil {
			t.Fatal(err)
		}
		next, err := p.Launch(t.Context(), requestWithDisks(t, p, "m-2", kept, true))
		if provider.KindOf(err) != want {
			t.Errorf("%d disks: %v, want %q", kept, err, want)
		}
		if err == nil && c.keptVolumes(next.ProviderID)["/dev/sdg"] != before["/dev/sdg"] {
			t.Errorf("disks = %v, want %v", c.keptVolumes(next.ProviderID), before)
		}
		if err != nil && (!strings.Contains(err.Error(), before["/dev/sdh"]) || len(c.instancesOf("m-2")) > 0) {
			t.Errorf("instances = %v, error = %v; want no instance, and an error that names the volumes", c.instancesOf("m-2"), err)
		}
	}
}

// TestKeptDiskLag checks that a repeated launch neither creates nor attaches a disk twice when reads are stale.
func TestKeptDiskLag(t *testing.T) { synctest.Test(t, testKeptDiskLag) }

func testKeptDiskLag(t *testing.T) {
	c := startInMemoryEC2(t, ec2test.Config{
		Seed: 6, Lag: 100 * time.Millisecond, BootTime: 50 * time.Millisecond, VolumeTime: 50 * time.Millisecond,
	})
	p := c.provider(t, "c1", nil)
	hardware := &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 5}, {SizeGib: 10, Keep: true}, {SizeGib: 10, Keep: true}}}
	offer, err := p.Resolve(t.Context(), &provisionrv1.Wish{Os: debian(), Hardware: hardware})
	if err != nil {
		t.Fatal(err)
	}
	request := provider.LaunchRequest{Request: &provisionrv1.LaunchRequest{
		MachineId: "m-1", ClusterId: "c1", Attempt: 1, Slot: "zk-1", Choice: offer.GetChoices()[0], Hardware: hardware, KeptDisks: []uint32{2, 3},
	}}
	for range 2 {
		if got := c.keptVolumes(launch(t, p, request).ProviderID); len(got) != 2 {
			t.Errorf("attached kept disks = %v, want 2", got)
		}
	}
	if got := c.Volumes(); len(got) != 4 {
		t.Errorf("there are %d volumes instead of 4: %+v", len(got), got)
	}
}

// TestEmptyListingDoesNotReplaceKeptDisk checks that one wrongly empty DescribeVolumes response does not cause a new, empty disk to
// replace the slot's disk. For machine m-N, the Nth response of the launch is empty.
func TestEmptyListingDoesNotReplaceKeptDisk(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	request := requestWithDisks(t, p, "m-0", 1, true)
	before := map[string]string{}
	for _, machine := range []string{"m-0", "m-1", "m-2", "m-3"} {
		request.Request.MachineId = machine
		describeCalls := 0
		c.Inject(func(call ec2test.Call) ec2test.Fault {
			if call.Action == "DescribeVolumes" {
				describeCalls++
			}
			return ec2test.Fault{Empty: call.Action == "DescribeVolumes" && machine == fmt.Sprintf("m-%d", describeCalls)}
		})
		i := launch(t, p, request)
		c.Inject(nil)
		got := c.keptVolumes(i.ProviderID)
		replaced := before["/dev/sdg"] != "" && got["/dev/sdg"] != before["/dev/sdg"]
		if len(got) != 1 || replaced {
			t.Errorf("%s has the disks %v, want the previous machine's %v", machine, got, before)
		} else {
			before = got
		}
		if err := p.Terminate(t.Context(), machine, i.ProviderID); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDiskThatCannotGrow asks for a larger disk in five successive launches. EC2 modifies a volume only four times a day, so the last
// machine must be launched with the disk at its existing size.
func TestDiskThatCannotGrow(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	request := requestWithDisks(t, p, "m-1", 1, true)
	for size := uint32(10); size < 16; size++ {
		request.Request.Hardware.Disks[1].SizeGib = size
		i := launch(t, p, request)
		if err := p.Terminate(t.Context(), i.MachineID, i.ProviderID); err != nil {
			t.Fatal(err)
		}
		request.Request.MachineId += "x"
	}
	if disks, err := p.KeptDisks(t.Context(), "zk-1"); err != nil || len(disks) != 1 || disks[0].GetSizeGib() != 14 {
		t.Errorf("KeptDisks = %v, %v; want one disk of 14 GiB", disks, err)
	}
}

func TestFifthGrowthOfADayIsHeld(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	id := c.keptVolumes(launch(t, p, requestWithDisks(t, p, "m-1", 1, true)).ProviderID)[deviceName(1)]
	for gib := uint32(11); gib <= 14; gib++ {
		if err := p.GrowKeptDisk(t.Context(), id, gib); err != nil {
			t.Fatal(err)
		}
	}
	err := p.GrowKeptDisk(t.Context(), id, 15)
	if provider.KindOf(err) != provider.Held || !strings.Contains(err.Error(), "four times in 24 hours") {
		t.Errorf("got %v, want %s with the limit", err, provider.Held)
	}
}
