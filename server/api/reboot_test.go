package api

import (
	"context"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// If the pool has a beforeLeaving command, RebootMachine only records the reboot, so that the leader can drain the machine first.
func TestRebootWaitsForBeforeLeaving(t *testing.T) {
	c := newCluster(t)
	p := pool("db", 1)
	p.GetPool().Spec.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"/usr/local/bin/step-down"}}
	c.commit(p)
	id := c.addRunningMachine("db", 1)
	report := &raftlogv1.ReportMachine{Id: id, Agent: &provisionrv1.AgentStatus{BootId: "first"}}
	_, err := c.Do(t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: report}})
	c.must(err)
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		t.Error("the agent was asked to reboot before the machine had drained")
		return &agentv1.Answer{}, nil
	}
	_, err = provisionrv1.NewMachineServiceClient(c.dialAs(operator)).RebootMachine(t.Context(), &provisionrv1.RebootMachineRequest{Name: "db-1"})
	c.must(err)
	if c.store.Read().Machine(id).GetStatus().GetReboot() == nil {
		t.Error("the reboot is not recorded for the leader")
	}
}
