package providertest

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// leastGib is a size that all providers have.
const leastGib = 10

// keptNumber is the number of the disk that is kept; the one before it is not.
const keptNumber = 2

func keeper(t *testing.T, p provider.Provider) provider.DiskKeeper {
	t.Helper()
	k, ok := p.(provider.DiskKeeper)
	if !ok {
		t.Fatal("the provider is no DiskKeeper, and Config.Without does not say why")
	}
	return k
}

// keeps returns the request for a new machine with a kept disk, in the zone of the slot's existing disk if there is one.
func (r *run) keeps(t *testing.T, p provider.Provider, slot string, gib uint32) provider.LaunchRequest {
	t.Helper()
	with := *r
	if with.Wish = proto.CloneOf(r.Wish); with.Wish == nil {
		with.Wish = &provisionrv1.Wish{}
	}
	if with.Wish.Hardware == nil {
		with.Wish.Hardware = &provisionrv1.Hardware{}
	}
	with.Wish.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: leastGib}, {SizeGib: gib, Keep: true}}
	request := with.request(t, p)
	r.made = with.made
	request.Request.Slot, request.Request.KeptDisks = slot, []uint32{keptNumber}
	disks, err := provider.KeptDisks(t.Context(), p, slot)
	if err != nil {
		t.Fatalf("KeptDisks: %v", err)
	}
	if len(disks) > 0 && disks[0].GetZone() != "" {
		choices := r.resolve(t, p, with.wish(t, p, 1))
		n := slices.IndexFunc(choices, func(c *provisionrv1.Choice) bool { return c.GetZone() == "" || c.GetZone() == disks[0].GetZone() })
		if n < 0 {
			t.Fatalf("the disk is in zone %s, in which nothing is offered", disks[0].GetZone())
		}
		request.Request.Choice = choices[n]
	}
	return request
}

// disk waits until the slot has exactly one kept disk, which is attached to the machine, or to none for "".
func (r *run) disk(t *testing.T, p provider.Provider, slot, machine string) *provisionrv1.KeptDisk {
	t.Helper()
	var disks []*provisionrv1.KeptDisk
	r.eventually(t, "the slot's disk is attached to the machine "+machine, func() (bool, any) {
		var err error
		if disks, err = keeper(t, p).KeptDisks(t.Context(), slot); err != nil {
			t.Fatalf("KeptDisks: %v", err)
		}
		return len(disks) == 1 && disks[0].GetMachine() == machine, disks
	})
	if d := disks[0]; d.GetId() == "" || d.GetSlot() != slot || d.GetNumber() != keptNumber {
		t.Errorf("disk %v, want number %d of %s", d, keptNumber, slot)
	}
	return disks[0]
}

func (r *run) deleteDisk(t *testing.T, p provider.Provider, slot string) {
	t.Helper()
	d := r.disk(t, p, slot, "")
	for range 2 {
		if err := keeper(t, p).DeleteKeptDisk(t.Context(), d.GetId()); err != nil {
			t.Errorf("DeleteKeptDisk: %v", err)
		}
	}
	r.eventually(t, "the deleted disk is absent", func() (bool, any) {
		disks, err := keeper(t, p).KeptDisks(t.Context(), "")
		return err == nil && len(disks) == 0, disks
	})
}

// keptDisk checks that a slot's next machine inherits the disk, which grows on request but never shrinks.
// Safeguard: A kept disk outlives its machine, and the slot's next machine gets it.
func (r *run) keptDisk(t *testing.T, p provider.Provider) {
	const slot = "kept-1"
	keeper(t, p)
	request := r.keeps(t, p, slot, leastGib+1)
	first := r.launch(t, p, request)
	made := r.disk(t, p, slot, first.MachineID)
	if made.GetSizeGib() != leastGib+1 {
		t.Errorf("a disk of %d GiB instead of %d", made.GetSizeGib(), leastGib+1)
	}
	if err := keeper(t, p).DeleteKeptDisk(t.Context(), made.GetId()); provider.KindOf(err) != provider.Held {
		t.Errorf("deletion of a disk in use: %v, want %s", err, provider.Held)
	}
	if again := r.launch(t, r.New(t, r.cluster), request); again.ProviderID != first.ProviderID {
		t.Errorf("a second launch made another machine: %v and %v", first, again)
	}
	r.only(t, p, first)
	r.terminate(t, p, first)
	r.disk(t, p, slot, "")
	if err := p.Terminate(t.Context(), first.MachineID, first.ProviderID); err != nil {
		t.Errorf("a second Terminate: %v", err)
	}
	for _, gib := range []uint32{leastGib + 2, leastGib} {
		next := r.launch(t, p, r.keeps(t, p, slot, gib))
		r.only(t, p, next)
		if d := r.disk(t, p, slot, next.MachineID); d.GetId() != made.GetId() || d.GetSizeGib() != leastGib+2 {
			t.Errorf("the next machine has %v, the one before had %v: want the same with %d GiB", d, made, leastGib+2)
		}
		r.terminate(t, p, next)
	}
	if disks, err := provider.KeptDisks(t.Context(), r.New(t, r.cluster+"x"), ""); err != nil || len(disks) > 0 {
		t.Errorf("another cluster sees %v, %v", disks, err)
	}
	r.deleteDisk(t, p, slot)
}

// heldDisk checks that an attached disk is not given to another machine.
// Safeguard: Only one machine has a kept disk at a time.
func (r *run) heldDisk(t *testing.T, p provider.Provider) {
	const slot = "held-1"
	keeper(t, p)
	first := r.launch(t, p, r.keeps(t, p, slot, leastGib))
	r.disk(t, p, slot, first.MachineID)
	request := r.keeps(t, p, slot, leastGib)
	_, err := p.Launch(t.Context(), clone(request))
	wants(t, "the launch of a second holder", err, provider.Held)
	r.disk(t, p, slot, first.MachineID)
	r.terminate(t, p, first)
	second := r.launch(t, p, request)
	r.disk(t, p, slot, second.MachineID)
	r.only(t, p, second)
	r.terminate(t, p, second)
	r.deleteDisk(t, p, slot)
}

// diskSets checks that a launch gets the disk of its set alone, whether the slot's other sets are attached or not.
// Safeguard: A change to a slot's set of disks loses no kept disk.
func (r *run) diskSets(t *testing.T, p provider.Provider) {
	const slot, later = "sets-1", 1002
	ids := map[uint32]string{}
	// expect waits until the sets have these machines, and the disks that they had before.
	expect := func(want map[uint32]string) {
		t.Helper()
		r.eventually(t, "each set has its own disk and machine", func() (bool, any) {
			disks, err := keeper(t, p).KeptDisks(t.Context(), slot)
			got := map[uint32]string{}
			for _, d := range disks {
				if before, ok := ids[d.GetSet()]; ok && before != d.GetId() || d.GetSlot() != slot || d.GetNumber() != keptNumber {
					t.Fatalf("disk %v, want number %d of %s, and the IDs %v by set", d, keptNumber, slot, ids)
				}
				got[d.GetSet()], ids[d.GetSet()] = d.GetMachine(), d.GetId()
			}
			return err == nil && maps.Equal(got, want), disks
		})
	}
	launch := func(set uint32) provider.Instance {
		request := r.keeps(t, p, slot, leastGib)
		request.Request.DiskSet = set
		return r.launch(t, p, request)
	}
	first := launch(later)
	expect(map[uint32]string{later: first.MachineID})
	beside := launch(0)
	expect(map[uint32]string{0: beside.MachineID, later: first.MachineID})
	r.terminate(t, p, first)
	r.terminate(t, p, beside)
	next := launch(later)
	expect(map[uint32]string{0: "", later: next.MachineID})
	r.terminate(t, p, next)
	expect(map[uint32]string{0: "", later: ""})
	if err := keeper(t, p).DeleteKeptDisk(t.Context(), ids[later]); err != nil {
		t.Errorf("DeleteKeptDisk: %v", err)
	}
	expect(map[uint32]string{0: ""})
	r.deleteDisk(t, p, slot)
}

// grownDisk checks that an attached disk grows, also when asked again, but never shrinks, and that its machine stays as it is.
// Safeguard: A kept disk grows in place and never shrinks.
func (r *run) grownDisk(t *testing.T, p provider.Provider) {
	const slot, larger = "grown-1", leastGib + 2
	k := keeper(t, p)
	i := r.launch(t, p, r.keeps(t, p, slot, leastGib))
	id := r.disk(t, p, slot, i.MachineID).GetId()
	if err := keeper(t, r.New(t, r.cluster+"x")).GrowKeptDisk(t.Context(), id, larger+1); err == nil {
		t.Error("another cluster has grown the disk")
	}
	for _, gib := range []uint32{larger, larger, leastGib} {
		if err := k.GrowKeptDisk(t.Context(), id, gib); err != nil {
			t.Fatalf("GrowKeptDisk to %d GiB: %v", gib, err)
		}
		r.eventually(t, "the disk is larger", func() (bool, any) {
			d := r.disk(t, p, slot, i.MachineID)
			return d.GetId() == id && d.GetSizeGib() == larger, d
		})
	}
	r.only(t, p, i)
	if r.Cloud.Restarts != nil && r.Cloud.Restarts(i.MachineID) > 0 {
		t.Error("the machine was restarted")
	}
	r.terminate(t, p, i)
	r.deleteDisk(t, p, slot)
}

// diskZone checks that a launch in another zone than its disk's is refused before it changes anything.
// Safeguard: A slot's next machine gets its kept disk, not a new one in another zone.
func (r *run) diskZone(t *testing.T, p provider.Provider) {
	const slot = "zone-1"
	r.once(t, p, r.keeps(t, p, slot, leastGib))
	defer r.deleteDisk(t, p, slot)
	zone, choices := r.disk(t, p, slot, "").GetZone(), r.resolve(t, p, r.wish(t, p, 1))
	n := slices.IndexFunc(choices, func(c *provisionrv1.Choice) bool { return c.GetZone() != "" && c.GetZone() != zone })
	if zone == "" || n < 0 {
		t.Skip("every choice can have the disk")
	}
	request := r.keeps(t, p, slot, leastGib+1)
	request.Request.Choice = choices[n]
	_, err := p.Launch(t.Context(), request)
	wants(t, "a launch in another zone", err, provider.Invalid)
	r.only(t, p)
	if d := r.disk(t, p, slot, ""); d.GetSizeGib() != leastGib {
		t.Errorf("a refused launch has grown the disk: %v", d)
	}
}

// twinDisks checks that a launch leaves the choice between two disks of one identity to an operator.
// Safeguard: A slot never gets the wrong one of two disks that are marked as its own.
func (r *run) twinDisks(t *testing.T, p provider.Provider) {
	const slot = "twin-1"
	r.once(t, p, r.keeps(t, p, slot, leastGib))
	first := r.disk(t, p, slot, "")
	twin := r.Cloud.Twin(t, r.cluster, first)
	_, err := p.Launch(t.Context(), r.keeps(t, p, slot, leastGib))
	if !wants(t, "a launch with twin disks", err, provider.Invalid) {
		return
	}
	if !strings.Contains(err.Error(), first.GetId()) || !strings.Contains(err.Error(), twin) {
		t.Errorf("got %q, want it to name %s and %s", err, first.GetId(), twin)
	}
	r.only(t, p)
	if err := keeper(t, p).DeleteKeptDisk(t.Context(), first.GetId()); err != nil {
		t.Fatalf("DeleteKeptDisk: %v", err)
	}
	r.disk(t, p, slot, "")
	next := r.launch(t, p, r.keeps(t, p, slot, leastGib))
	if d := r.disk(t, p, slot, next.MachineID); d.GetId() != twin {
		t.Errorf("the next machine has %v, want %s", d, twin)
	}
	r.terminate(t, p, next)
	r.deleteDisk(t, p, slot)
}

// cleanShutdown checks that a machine with a kept disk is off before it is deleted, and that no other is waited for.
// Safeguard: A machine with a kept disk can shut down before it is deleted.
func (r *run) cleanShutdown(t *testing.T, p provider.Provider) {
	const slot = "shutdown-1"
	before := r.Cloud.PowerCuts()
	r.once(t, p, r.keeps(t, p, slot, leastGib))
	if r.Cloud.PowerCuts() != before {
		t.Error("a machine with a kept disk lost its power")
	}
	r.deleteDisk(t, p, slot)
	scratch := r.keeps(t, p, slot, leastGib)
	scratch.Request.KeptDisks, scratch.Request.Hardware.Disks[keptNumber-1].Keep = nil, false
	r.once(t, p, scratch)
	if r.Cloud.PowerCuts() == before {
		t.Error("a machine without kept disks was waited for")
	}
}

// keptDiskFaults fails each API call of a launch in turn, first with a new disk and then with an existing one.
func (r *run) keptDiskFaults(t *testing.T, p provider.Provider) {
	const slot = "fault-1"
	keeper(t, p)
	id := ""
	for fresh := range 2 {
		launched := false
		for n := 0; n < maxCalls && !launched; n++ {
			request := r.keeps(t, p, slot, leastGib)
			r.Cloud.Fail(t, n, 1)
			_, err := p.Launch(t.Context(), clone(request))
			r.Cloud.Fail(t, 0, 0)
			if launched = err == nil; !launched {
				wants(t, "a launch with a server error", err, provider.Unknown)
			}
			i := r.launch(t, r.New(t, r.cluster), request)
			r.only(t, p, i)
			d := r.disk(t, p, slot, i.MachineID)
			if id != "" && d.GetId() != id {
				t.Errorf("after a fault at call %d the disk is %v, it was %s", n, d, id)
			}
			id = d.GetId()
			r.terminate(t, p, i)
			if fresh == 0 {
				r.deleteDisk(t, p, slot)
				id = ""
			}
		}
		if !launched {
			t.Fatalf("a launch makes more than %d calls", maxCalls)
		}
		if fresh == 0 {
			i := r.launch(t, p, r.keeps(t, p, slot, leastGib))
			r.only(t, p, i)
			id = r.disk(t, p, slot, i.MachineID).GetId()
			r.terminate(t, p, i)
		}
	}
	r.deleteDisk(t, p, slot)
}
