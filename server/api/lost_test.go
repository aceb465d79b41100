package api

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// simAt is a provider that only its owner can reach.
func simAt(owner string) *provisionrv1.Object {
	return &provisionrv1.Object{Kind: &provisionrv1.Object_Provider{Provider: &provisionrv1.Provider{
		ApiVersion: "provisionr/v1", Kind: "Provider", Metadata: &provisionrv1.Metadata{Name: "host3"},
		Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Sim{Sim: &provisionrv1.SimProvider{Owner: owner}}},
	}}}
}

// onHost3 is a cluster with a pool of two on the provider of member b, of which one machine was launched.
func onHost3(t *testing.T) (c *cluster, machine string, cloud *fakeCloud) {
	c = newCluster(t)
	c.member("b")
	c.commit(simAt("b"))
	cloud = c.clouds.set("host3", &fakeCloud{})
	c.commit(poolAt("app", 2, "host3"))
	machine = c.running("app", 1)
	c.machine("app", 2)
	return c, machine, cloud
}

// TestRemoveOwner: a member is not removed with machines that only it can reach, unless they are given up.
// Safeguard: A server that alone reaches some machines is removed only if they are explicitly abandoned.
func TestRemoveOwner(t *testing.T) {
	c, machine, _ := onHost3(t)
	remove := func(abandon bool) error {
		_, err := provisionrv1.NewClusterServiceClient(c.as(admin)).RemoveMember(t.Context(), &provisionrv1.RemoveMemberRequest{Name: "b", Abandon: abandon})
		return errs.FromRPC(err)
	}
	if err := remove(false); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "provider host3 with machines app-1, for pools app") || c.store.Read().Member("b") == nil {
		t.Errorf("without a word of the machines: %v", err)
	}
	c.ok(remove(true))
	s := c.store.Read()
	if status := s.Machine(machine).GetStatus(); status.GetPhase() != provisionrv1.Phase_PHASE_GONE || !status.GetLost() || s.Slot("app-1").GetHolder() != "" {
		t.Errorf("its machine is %v, the slot %v", status, s.Slot("app-1"))
	}
	if s.Slot("app-2").GetHolder() == "" {
		t.Error("the machine that waits for its launch has lost its slot")
	}
	// The pool heals where the provider has another owner.
	c.commit(simAt("a"))
}

// Safeguard: A provider cannot be declared lost while it answers, even with one instance of a listing that then fails.
func TestLoseProvider(t *testing.T) {
	c, machine, cloud := onHost3(t)
	lose := func(dry bool) (*provisionrv1.LoseProviderResponse, error) {
		r, err := provisionrv1.NewInfraServiceClient(c.as(admin)).LoseProvider(t.Context(), &provisionrv1.LoseProviderRequest{Name: "host3", DryRun: dry})
		return r, errs.FromRPC(err)
	}
	if _, err := lose(false); !errs.Is(err, errs.Conflict) {
		t.Errorf("while it answers: %v", err)
	}
	cloud.listErr = provider.Errorf(provider.Unauthorized, "the account is closed")
	cloud.instances = []provider.Instance{{MachineID: machine, State: provider.Running}}
	if _, err := lose(false); !errs.Is(err, errs.Conflict) {
		t.Errorf("while it answers in part: %v", err)
	}
	cloud.instances = nil
	r, err := lose(true)
	c.ok(err)
	if len(r.GetMachines()) != 1 || r.GetMachines()[0] != "app-1" || !strings.Contains(r.GetReason(), "closed") || c.store.Read().Machine(machine).GetStatus().GetLost() {
		t.Errorf("tried: %v", r)
	}
	_, err = lose(false)
	c.ok(err)
	if !c.store.Read().Machine(machine).GetStatus().GetLost() {
		t.Error("nothing was lost")
	}
}
