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

// minDiskGiB is a small disk size that all providers support.
const minDiskGiB = 10

// keptNumber is the number of the kept disk, which belongs to the machine's slot (its stable name in the pool) and outlives the
// machine. Disk 1 of these tests' machines is deleted with its machine.
const keptNumber = 2

func asDiskKeeper(t *testing.T, p provider.Provider) provider.DiskKeeper {
	t.Helper()
	k, ok := p.(provider.DiskKeeper)
	if !ok {
		t.Fatal("the provider is not a DiskKeeper, and Config.Without does not say why")
	}
	return k
}

// requestWithKeptDisk returns the request for a new machine with a kept disk, in the zone of the slot's existing disk if there is one.
func (r *run) requestWithKeptDisk(t *testing.T, p provider.Provider, slot string, gib uint32) provider.LaunchRequest {
	t.Helper()
	withDisks := *r
	if withDisks.Wish = proto.CloneOf(r.Wish); withDisks.Wish == nil {
		withDisks.Wish = &provisionrv1.Wish{}
	}
	if withDisks.Wish.Hardware == nil {
		withDisks.Wish.Hardware = &provisionrv1.Hardware{}
	}
	withDisks.Wish.Hardware.Disks = []*provisionrv1.Disk{{SizeGib: minDiskGiB}, {SizeGib: gib, Keep: true}}
	request := withDisks.request(t, p)
	r.requestCount = withDisks.requestCount
	request.Request.Slot, request.Request.KeptDisks = slot, []uint32{keptNumber}
	disks, err := provider.KeptDisks(t.Context(), p, slot)
	if err != nil {
		t.Fatalf("KeptDisks: %v", err)
	}
	if len(disks) > 0 && disks[0].GetZone() != "" {
		choices := r.resolve(t, p, withDisks.wish(t, p, 1))
		n := slices.IndexFunc(choices, func(c *provisionrv1.Choice) bool { return c.GetZone() == "" || c.GetZone() == disks[0].GetZone() })
		if n < 0 {
			t.Fatalf("the disk is in zone %s, in which nothing is offered", disks[0].GetZone())
		}
		request.Request.Choice = choices[n]
	}
	return request
}

// awaitDisk waits until the slot has exactly one kept disk, which is attached to the machine, or to none for "".
func (r *run) awaitDisk(t *testing.T, p provider.Provider, slot, machine string) *provisionrv1.KeptDisk {
	t.Helper()
	var disks []*provisionrv1.KeptDisk
	r.eventually(t, "the slot's disk is attached to the machine "+machine, func() (bool, any) {
		var err error
		if disks, err = asDiskKeeper(t, p).KeptDisks(t.Context(), slot); err != nil {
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
	d := r.awaitDisk(t, p, slot, "")
	for range 2 {
		if err := asDiskKeeper(t, p).DeleteKeptDisk(t.Context(), d.GetId()); err != nil {
			t.Errorf("DeleteKeptDisk: %v", err)
		}
	}
	r.eventually(t, "the deleted disk is absent", func() (bool, any) {
		disks, err := asDiskKeeper(t, p).KeptDisks(t.Context(), "")
		return err == nil && len(disks) == 0, disks
	})
}

// keptDisk checks that a slot's next machine inherits the disk, which grows on request but never shrinks.
// Safeguard: A kept disk outlives its machine, and the slot's next machine gets it.
func (r *run) keptDisk(t *testing.T, p provider.Provider) {
	const slot = "kept-1"
	asDiskKeeper(t, p)
	request := r.requestWithKeptDisk(t, p, slot, minDiskGiB+1)
	first := r.launch(t, p, request)
	made := r.awaitDisk(t, p, slot, first.MachineID)
	if made.GetSizeGib() != minDiskGiB+1 {
		t.Errorf("a disk of %d GiB instead of %d", made.GetSizeGib(), minDiskGiB+1)
	}
	if err := asDiskKeeper(t, p).DeleteKeptDisk(t.Context(), made.GetId()); provider.KindOf(err) != provider.Held {
		t.Errorf("deletion of a disk in use: %v, want %s", err, provider.Held)
	}
	if again := r.launch(t, r.New(t, r.cluster), request); again.ProviderID != first.ProviderID {
		t.Errorf("a repeated launch created a second machine: %v and %v", first, again)
	}
	r.awaitOnly(t, p, first)
	r.terminate(t, p, first)
	r.awaitDisk(t, p, slot, "")
	if err := p.Terminate(t.Context(), first.MachineID, first.ProviderID); err != nil {
		t.Errorf("a second Terminate: %v", err)
	}
	for _, gib := range []uint32{minDiskGiB + 2, minDiskGiB} {
		next := r.launch(t, p, r.requestWithKeptDisk(t, p, slot, gib))
		r.awaitOnly(t, p, next)
		if d := r.awaitDisk(t, p, slot, next.MachineID); d.GetId() != made.GetId() || d.GetSizeGib() != minDiskGiB+2 {
			t.Errorf("the next machine has %v, the one before had %v: want the same with %d GiB", d, made, minDiskGiB+2)
		}
		r.terminate(t, p, next)
	}
	if disks, err := provider.KeptDisks(t.Context(), r.New(t, r.cluster+"x"), ""); err != nil || len(disks) > 0 {
		t.Errorf("another cluster sees %v, %v; want no disks", disks, err)
	}
	r.deleteDisk(t, p, slot)
}

// heldDisk checks that an attached disk is not given to another machine.
// Safeguard: Only one machine has a kept disk at a time.
func (r *run) heldDisk(t *testing.T, p provider.Provider) {
	const slot = "held-1"
	asDiskKeeper(t, p)
	first := r.launch(t, p, r.requestWithKeptDisk(t, p, slot, minDiskGiB))
	r.awaitDisk(t, p, slot, first.MachineID)
	request := r.requestWithKeptDisk(t, p, slot, minDiskGiB)
	_, err := p.Launch(t.Context(), clone(request))
	wantErrorKind(t, "a launch while another machine has the disk", err, provider.Held)
	r.awaitDisk(t, p, slot, first.MachineID)
	r.terminate(t, p, first)
	second := r.launch(t, p, request)
	r.awaitDisk(t, p, slot, second.MachineID)
	r.awaitOnly(t, p, second)
	r.terminate(t, p, second)
	r.deleteDisk(t, p, slot)
}

// diskSets checks that a machine gets only the disk of the set that it requests, whether or not the slot's other sets are attached.
// A slot can have several numbered sets of kept disks at the same time.
// Safeguard: A change to a slot's set of disks loses no kept disk.
func (r *run) diskSets(t *testing.T, p provider.Provider) {
	const slot, laterSet = "sets-1", 1002
	ids := map[uint32]string{}
	// expect waits until each set's disk is attached to the given machine, and checks that the disk's ID has not changed.
	expect := func(want map[uint32]string) {
		t.Helper()
		r.eventually(t, "each set has its own disk and machine", func() (bool, any) {
			disks, err := asDiskKeeper(t, p).KeptDisks(t.Context(), slot)
			got := map[uint32]string{}
			for _, d := range disks {
				before, seen := ids[d.GetSet()]
				idChanged := seen && before != d.GetId()
				if idChanged || d.GetSlot() != slot || d.GetNumber() != keptNumber {
					t.Fatalf("disk %v, want number %d of %s, and the IDs %v by set", d, keptNumber, slot, ids)
				}
				got[d.GetSet()], ids[d.GetSet()] = d.GetMachine(), d.GetId()
			}
			return err == nil && maps.Equal(got, want), disks
		})
	}
	launch := func(set uint32) provider.Instance {
		request := r.requestWithKeptDisk(t, p, slot, minDiskGiB)
		request.Request.DiskSet = set
		return r.launch(t, p, request)
	}
	first := launch(laterSet)
	expect(map[uint32]string{laterSet: first.MachineID})
	beside := launch(0)
	expect(map[uint32]string{0: beside.MachineID, laterSet: first.MachineID})
	r.terminate(t, p, first)
	r.terminate(t, p, beside)
	next := launch(laterSet)
	expect(map[uint32]string{0: "", laterSet: next.MachineID})
	r.terminate(t, p, next)
	expect(map[uint32]string{0: "", laterSet: ""})
	if err := asDiskKeeper(t, p).DeleteKeptDisk(t.Context(), ids[laterSet]); err != nil {
		t.Errorf("DeleteKeptDisk: %v", err)
	}
	expect(map[uint32]string{0: ""})
	r.deleteDisk(t, p, slot)
}

// grownDisk checks that growing an attached disk is idempotent, never shrinks it, and does not restart or replace its machine.
// Safeguard: A kept disk grows in place and never shrinks.
func (r *run) grownDisk(t *testing.T, p provider.Provider) {
	const slot, larger = "grown-1", minDiskGiB + 2
	k := asDiskKeeper(t, p)
	i := r.launch(t, p, r.requestWithKeptDisk(t, p, slot, minDiskGiB))
	id := r.awaitDisk(t, p, slot, i.MachineID).GetId()
	if err := asDiskKeeper(t, r.New(t, r.cluster+"x")).GrowKeptDisk(t.Context(), id, larger+1); err == nil {
		t.Error("another cluster has grown the disk")
	}
	for _, gib := range []uint32{larger, larger, minDiskGiB} {
		if err := k.GrowKeptDisk(t.Context(), id, gib); err != nil {
			t.Fatalf("GrowKeptDisk to %d GiB: %v", gib, err)
		}
		r.eventually(t, "the disk is larger", func() (bool, any) {
			d := r.awaitDisk(t, p, slot, i.MachineID)
			return d.GetId() == id && d.GetSizeGib() == larger, d
		})
	}
	r.awaitOnly(t, p, i)
	if r.Cloud.Restarts != nil && r.Cloud.Restarts(i.MachineID) > 0 {
		t.Error("the machine was restarted")
	}
	r.terminate(t, p, i)
	r.deleteDisk(t, p, slot)
}

// diskZone checks that a launch outside the zone of the slot's disk is rejected before it changes anything.
// Safeguard: A slot's next machine gets its kept disk, not a new one in another zone.
func (r *run) diskZone(t *testing.T, p provider.Provider) {
	const slot = "zone-1"
	r.launchAndTerminate(t, p, r.requestWithKeptDisk(t, p, slot, minDiskGiB))
	defer r.deleteDisk(t, p, slot)
	zone, choices := r.awaitDisk(t, p, slot, "").GetZone(), r.resolve(t, p, r.wish(t, p, 1))
	n := slices.IndexFunc(choices, func(c *provisionrv1.Choice) bool { return c.GetZone() != "" && c.GetZone() != zone })
	if zone == "" || n < 0 {
		t.Skip("the provider offers no zone that the disk cannot be used in")
	}
	request := r.requestWithKeptDisk(t, p, slot, minDiskGiB+1)
	request.Request.Choice = choices[n]
	_, err := p.Launch(t.Context(), request)
	wantErrorKind(t, "a launch in another zone", err, provider.Invalid)
	r.awaitOnly(t, p)
	if d := r.awaitDisk(t, p, slot, ""); d.GetSizeGib() != minDiskGiB {
		t.Errorf("a refused launch has grown the disk: %v", d)
	}
}

// twinDisks checks that a launch fails if two disks are tagged as the same kept disk, so that an operator can choose.
// Safeguard: A slot never gets the wrong one of two disks that are marked as its own.
func (r *run) twinDisks(t *testing.T, p provider.Provider) {
	const slot = "twin-1"
	r.launchAndTerminate(t, p, r.requestWithKeptDisk(t, p, slot, minDiskGiB))
	first := r.awaitDisk(t, p, slot, "")
	twin := r.Cloud.Twin(t, r.cluster, first)
	_, err := p.Launch(t.Context(), r.requestWithKeptDisk(t, p, slot, minDiskGiB))
	if !wantErrorKind(t, "a launch with twin disks", err, provider.Invalid) {
		return
	}
	if !strings.Contains(err.Error(), first.GetId()) || !strings.Contains(err.Error(), twin) {
		t.Errorf("got %q, want it to name %s and %s", err, first.GetId(), twin)
	}
	r.awaitOnly(t, p)
	if err := asDiskKeeper(t, p).DeleteKeptDisk(t.Context(), first.GetId()); err != nil {
		t.Fatalf("DeleteKeptDisk: %v", err)
	}
	r.awaitDisk(t, p, slot, "")
	next := r.launch(t, p, r.requestWithKeptDisk(t, p, slot, minDiskGiB))
	if d := r.awaitDisk(t, p, slot, next.MachineID); d.GetId() != twin {
		t.Errorf("the next machine has %v, want %s", d, twin)
	}
	r.terminate(t, p, next)
	r.deleteDisk(t, p, slot)
}

// cleanShutdown checks that a machine with a kept disk is shut down before it is deleted, and that other machines are deleted at once.
// Safeguard: A machine with a kept disk can shut down before it is deleted.
func (r *run) cleanShutdown(t *testing.T, p provider.Provider) {
	const slot = "shutdown-1"
	before := r.Cloud.PowerCuts()
	r.launchAndTerminate(t, p, r.requestWithKeptDisk(t, p, slot, minDiskGiB))
	if r.Cloud.PowerCuts() != before {
		t.Error("a machine with a kept disk lost its power")
	}
	r.deleteDisk(t, p, slot)
	scratch := r.requestWithKeptDisk(t, p, slot, minDiskGiB)
	scratch.Request.KeptDisks, scratch.Request.Hardware.Disks[keptNumber-1].Keep = nil, false
	r.launchAndTerminate(t, p, scratch)
	if r.Cloud.PowerCuts() == before {
		t.Error("a machine without kept disks was shut down first, want it deleted at once")
	}
}

// keptDiskFaults fails each API call of a launch in turn, first with a new disk and then with an existing one.
func (r *run) keptDiskFaults(t *testing.T, p provider.Provider) {
	const slot = "fault-1"
	asDiskKeeper(t, p)
	id := ""
	for _, newDisk := range []bool{true, false} {
		launched := false
		for n := 0; n < maxCalls && !launched; n++ {
			request := r.requestWithKeptDisk(t, p, slot, minDiskGiB)
			r.Cloud.Fail(t, n, 1)
			_, err := p.Launch(t.Context(), clone(request))
			r.Cloud.Fail(t, 0, 0)
			if launched = err == nil; !launched {
				wantErrorKind(t, "a launch with a server error", err, provider.Unknown)
			}
			i := r.launch(t, r.New(t, r.cluster), request)
			r.awaitOnly(t, p, i)
			d := r.awaitDisk(t, p, slot, i.MachineID)
			if id != "" && d.GetId() != id {
				t.Errorf("after a fault at call %d the disk is %v, it was %s", n, d, id)
			}
			id = d.GetId()
			r.terminate(t, p, i)
			if newDisk {
				r.deleteDisk(t, p, slot)
				id = ""
			}
		}
		if !launched {
			t.Fatalf("a launch makes more than %d calls", maxCalls)
		}
		if newDisk {
			i := r.launch(t, p, r.requestWithKeptDisk(t, p, slot, minDiskGiB))
			r.awaitOnly(t, p, i)
			id = r.awaitDisk(t, p, slot, i.MachineID).GetId()
			r.terminate(t, p, i)
		}
	}
	r.deleteDisk(t, p, slot)
}
