package api

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Deleting the record of a launched machine would delete the machine.
// Safeguard: The servers do not let a machine leave that they launched.
func TestLaunchedMachineCannotLeave(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	id := c.running("web", 1)
	_, err := provisionrv1.NewMachineServiceClient(c.as(admin)).LeaveMachine(t.Context(), &provisionrv1.LeaveMachineRequest{Name: "web-1"})
	if !errs.Is(errs.FromRPC(err), errs.Unsupported) || c.store.Read().Machine(id).GetMetadata().GetDeleted() != nil {
		t.Errorf("it was not refused: %v", err)
	}
}

func TestOutdatedLeaveDoesNotReachTheMachine(t *testing.T) {
	c := newCluster(t)
	c.commit(providerOf("metal", &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Static{Static: &provisionrv1.StaticProvider{}}}))
	c.commit(state.ObjectOf(&provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "dc"}, Spec: &provisionrv1.NetworkSpec{Provider: "metal", Cidr: "192.0.2.0/24"},
	}))
	c.commit(poolAt("db", 1, "metal"))
	c.machine("db", 1)
	id := c.launched("db", 1)
	c.do(&raftlogv1.Command{Kind: &raftlogv1.Command_BindKey{BindKey: &raftlogv1.BindKey{Id: id, Attempt: 1, KeyFingerprint: "k"}}})
	c.do(&raftlogv1.Command{Kind: &raftlogv1.Command_SessionSeen{SessionSeen: &raftlogv1.SessionSeen{Id: id, KeyFingerprint: "k"}}})
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		t.Error("the machine was told to leave")
		return nil, nil
	}
	_, err := provisionrv1.NewMachineServiceClient(c.as(admin)).LeaveMachine(ifMatchOutdated(t), &provisionrv1.LeaveMachineRequest{Name: id})
	if !errs.Is(errs.FromRPC(err), errs.Stale) {
		t.Errorf("got %v, want the condition to fail", err)
	}
}
