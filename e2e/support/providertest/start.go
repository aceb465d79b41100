package providertest

import (
	"testing"

	"github.com/provisionr/provisionr/server/provider"
)

// start checks that a machine which switches itself off is not deleted, and comes back as the same machine with its kept disk.
func (r *run) start(t *testing.T, p provider.Provider) {
	if !p.Capabilities().Start {
		t.Log("the provider does not start stopped machines")
		return
	}
	request := r.request(t, p)
	_, diskless := r.Without[KeptDisk]
	slot := request.Request.GetSlot()
	if !diskless {
		request = r.requestWithKeptDisk(t, p, slot, minDiskGiB)
	}
	id := r.launch(t, p, request).MachineID
	before := r.awaitMachineState(t, p, id, provider.Running)
	r.Cloud.PowerOff(t, r.cluster, id)
	r.awaitMachineState(t, p, id, provider.Stopped)

	start := func(p provider.Provider, id string) error {
		return provider.Start(t.Context(), p, id, before.ProviderID)
	}
	wantErrorKind(t, "Start of an absent machine", start(p, "m-"+random(16)), provider.NotFound)
	wantErrorKind(t, "Start by another cluster", start(r.New(t, "t"+random(7)), id), provider.NotFound)
	if start(p, "") == nil {
		t.Error("Start without a machine id succeeded")
	}
	r.awaitMachineState(t, p, id, provider.Stopped)

	// A machine is already listed as stopped while it shuts down.
	r.eventually(t, "Start succeeds", func() (bool, any) {
		err := start(p, id)
		return err == nil, err
	})
	for _, state := range []string{"starting", "running"} {
		if err := start(p, id); err != nil {
			t.Errorf("Start of a %s machine: %v", state, err)
		}
		if after := r.awaitMachineState(t, p, id, provider.Running); after.ProviderID != before.ProviderID || after.Address != before.Address {
			t.Errorf("the machine came back as %+v, want %+v", after, before)
		}
	}
	if restarts := r.Cloud.Restarts; restarts != nil && restarts(id) != 0 {
		t.Errorf("got %d restarts, want none", restarts(id))
	}
	if !diskless {
		r.awaitDisk(t, p, slot, id)
	}
	r.terminate(t, p, before)
	wantErrorKind(t, "Start of a terminated machine", start(p, id), provider.NotFound)
	if !diskless {
		r.deleteDisk(t, p, slot)
	}
}

// awaitMachineState waits until a machine is listed in a state. A running one must also have its address.
func (r *run) awaitMachineState(t *testing.T, p provider.Provider, id string, state provider.State) (i provider.Instance) {
	t.Helper()
	r.awaitList(t, p, "the machine is "+string(state), func(all map[string]provider.Instance) bool {
		i = all[id]
		return i.State == state && (state != provider.Running || i.Address.IsValid())
	})
	return i
}
