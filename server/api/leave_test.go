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

// LeaveMachine releases an adopted machine and deletes its record. For a machine that Provisionr launched, that would destroy it.
// Safeguard: The servers do not let a machine leave that they launched.
func TestLaunchedMachineCannotLeave(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	id := c.addRunningMachine("web", 1)
	_, err := provisionrv1.NewMachineServiceClient(c.dialAs(admin)).LeaveMachine(t.Context(), &provisionrv1.LeaveMachineRequest{Name: "web-1"})
	if !errs.Is(errs.FromRPC(err), errs.Unsupported) || c.store.Read().Machine(id).GetMetadata().GetDeleted() != nil {
		t.Errorf("got %v, want Unsupported and a machine that is not deleted", err)
	}
}

// If the request's If-Match is outdated, LeaveMachine fails before it contacts the agent.
func TestOutdatedLeaveDoesNotReachTheMachine(t *testing.T) {
	c := newCluster(t)
	c.commit(providerOf("metal", &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Static{Static: &provisionrv1.StaticProvider{}}}))
	c.commit(state.ObjectOf(&provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "dc"}, Spec: &provisionrv1.NetworkSpec{Provider: "metal", Cidr: "192.0.2.0/24"},
	}))
	c.commit(poolAt("db", 1, "metal"))
	c.addMachine("db", 1)
	id := c.beginLaunch("db", 1)
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_BindKey{BindKey: &raftlogv1.BindKey{Id: id, Attempt: 1, KeyFingerprint: "k"}}})
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_SessionSeen{SessionSeen: &raftlogv1.SessionSeen{Id: id, KeyFingerprint: "k"}}})
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		t.Error("the machine was told to leave")
		return nil, nil
	}
	_, err := provisionrv1.NewMachineServiceClient(c.dialAs(admin)).LeaveMachine(ifMatchOutdated(t), &provisionrv1.LeaveMachineRequest{Name: id})
	if !errs.Is(errs.FromRPC(err), errs.Stale) {
		t.Errorf("got %v, want the condition to fail", err)
	}
}
