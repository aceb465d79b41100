package providertest

import (
	"testing"

	"github.com/provisionr/provisionr/server/provider"
)

// restart checks that a restarted machine is the same machine, and that only its own cluster can restart it.
func (r *run) restart(t *testing.T, p provider.Provider) {
	made := r.launch(t, p, r.request(t, p))
	id := made.MachineID
	var before provider.Instance
	r.awaitList(t, p, "the machine runs", func(all map[string]provider.Instance) bool {
		before = all[id]
		return before.State == provider.Running
	})
	wantErrorKind(t, "Restart of an absent machine", p.Restart(t.Context(), "m-"+random(16), ""), provider.NotFound)
	wantErrorKind(t, "Restart by another cluster", r.New(t, "t"+random(7)).Restart(t.Context(), id, made.ProviderID), provider.NotFound)
	if p.Restart(t.Context(), "", made.ProviderID) == nil {
		t.Error("Restart without a machine id succeeded")
	}
	if err := p.Restart(t.Context(), id, made.ProviderID); err != nil {
		t.Fatalf("Restart: %v", err)
	}
	r.awaitList(t, p, "the same machine runs at the same address", func(all map[string]provider.Instance) bool {
		after := all[id]
		return after.State == provider.Running && after.ProviderID == before.ProviderID && after.Address == before.Address
	})
	if restarts := r.Cloud.Restarts; restarts != nil && restarts(id) != 1 {
		t.Errorf("got %d restarts, want 1", restarts(id))
	}
	if err := p.Terminate(t.Context(), id, made.ProviderID); err != nil {
		t.Errorf("Terminate: %v", err)
	}
}
