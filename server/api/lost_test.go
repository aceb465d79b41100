package api

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// providerOwnedBy returns the simulated provider "host3", which only the server owner can reach.
func providerOwnedBy(owner string) *provisionrv1.Object {
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Provider{Provider: &provisionrv1.Provider{
		ApiVersion: "provisionr/v1", Kind: "Provider", Metadata: &provisionrv1.Metadata{Name: "host3"},
		Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Sim{Sim: &provisionrv1.SimProvider{Owner: owner}}},
	}}}
}

// newClusterWithOwnedProvider returns a cluster with a pool of two machines at a provider that server b owns. Only the returned machine
// has been launched.
func newClusterWithOwnedProvider(t *testing.T) (c *cluster, machine string, cloud *fakeCloud) {
	c = newCluster(t)
	c.addMember("b")
	c.commit(providerOwnedBy("b"))
	cloud = c.clouds.set("host3", &fakeCloud{})
	c.commit(poolAt("app", 2, "host3"))
	machine = c.addRunningMachine("app", 1)
	c.addMachine("app", 2)
	return c, machine, cloud
}

// Safeguard: A server that alone reaches some machines is removed only if they are explicitly abandoned.
func TestRemoveOwner(t *testing.T) {
	c, machine, _ := newClusterWithOwnedProvider(t)
	remove := func(abandon bool) error {
		_, err := provisionrv1.NewClusterServiceClient(c.dialAs(admin)).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{
			Name: "b", Abandon: abandon,
		})
		return errs.FromRPC(err)
	}
	if err := remove(false); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "provider host3 with machines app-1, for pools app") || c.store.Read().Member("b") == nil {
		t.Errorf("without Abandon: got %v, want a Conflict that names the machines, and b still a member", err)
	}
	c.must(remove(true))
	s := c.store.Read()
	if status := s.Machine(machine).GetStatus(); status.GetPhase() != provisionrv1.Phase_PHASE_GONE || !status.GetLost() || s.Slot("app-1").GetHolder() != "" {
		t.Errorf("machine = %v, slot = %v, want a machine that is GONE and lost, and an empty slot", status, s.Slot("app-1"))
	}
	if s.Slot("app-2").GetHolder() == "" {
		t.Error("the machine that waits for its launch has lost its slot")
	}
	// The provider can then be given to another server, so that the pool can recover.
	c.commit(providerOwnedBy("a"))
}

// Safeguard: A provider cannot be declared lost while it answers, even with one instance of a listing that then fails.
func TestLoseProvider(t *testing.T) {
	c, machine, cloud := newClusterWithOwnedProvider(t)
	lose := func(dry bool) (*provisionrv1.LoseProviderResponse, error) {
		r, err := provisionrv1.NewInfraServiceClient(c.dialAs(admin)).LoseProvider(t.Context(), &provisionrv1.LoseProviderRequest{
			Name: "host3", DryRun: dry,
		})
		return r, errs.FromRPC(err)
	}
	if _, err := lose(false); !errs.Is(err, errs.Conflict) {
		t.Errorf("while the provider responds: got %v, want Conflict", err)
	}
	cloud.listErr = provider.Errorf(provider.Unauthorized, "the account is closed")
	cloud.instances = []provider.Instance{{MachineID: machine, State: provider.Running}}
	if _, err := lose(false); !errs.Is(err, errs.Conflict) {
		t.Errorf("with a partial list: got %v, want Conflict", err)
	}
	cloud.instances = nil
	r, err := lose(true)
	c.must(err)
	listsMachine := len(r.GetMachines()) == 1 && r.GetMachines()[0] == "app-1"
	if !listsMachine || !strings.Contains(r.GetReason(), "closed") || c.store.Read().Machine(machine).GetStatus().GetLost() {
		t.Errorf("dry run = %v, want app-1 and the provider's error, with nothing marked as lost", r)
	}
	_, err = lose(false)
	c.must(err)
	if !c.store.Read().Machine(machine).GetStatus().GetLost() {
		t.Error("the machine is not marked as lost")
	}
}
