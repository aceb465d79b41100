package api

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestRebootMachine(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 1, nil))
	id := c.addRunningMachine("web", 1)
	status := func() *provisionrv1.MachineStatus { return c.store.Read().Machine(id).GetStatus() }
	reboot := func(r *provisionrv1.RebootMachineRequest) error {
		r.Name = "web-1"
		_, err := provisionrv1.NewMachineServiceClient(c.dialAs(operator)).RebootMachine(t.Context(), r)
		return errs.FromRPC(err)
	}
	if err := reboot(&provisionrv1.RebootMachineRequest{}); !errs.Is(err, errs.Conflict) {
		t.Errorf("before its agent has reported: got %v, want Conflict", err)
	}
	c.report(id, &provisionrv1.AgentStatus{BootId: "b1"})
	c.setPhase(id, provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_READY)
	c.agents.connected = map[string]bool{}
	if err := reboot(&provisionrv1.RebootMachineRequest{}); !errs.Is(err, errs.Unavailable) || status().GetRequestedReboot() != nil {
		t.Errorf("disconnected agent: got %v, want Unavailable and no recorded request", err)
	}
	c.agents.justConnected = []string{id}
	c.must(reboot(&provisionrv1.RebootMachineRequest{}))
	if status().GetRequestedReboot().GetReason() != "asked for by operator" || status().GetReboot() != nil {
		t.Errorf("status = %v, want only a request with the default reason", status())
	}
	c.must(reboot(&provisionrv1.RebootMachineRequest{Cancel: true}))
	if err := reboot(&provisionrv1.RebootMachineRequest{Cancel: true}); !errs.Is(err, errs.Conflict) {
		t.Errorf("with nothing to cancel: got %v, want Conflict", err)
	}
	c.must(reboot(&provisionrv1.RebootMachineRequest{}))
	c.report(id, &provisionrv1.AgentStatus{BootId: "b2"})
	if r := status().GetRequestedReboot(); r != nil {
		t.Errorf("the request %v outlasts a reboot from inside", r)
	}
	c.must(reboot(&provisionrv1.RebootMachineRequest{AtOnce: true}))
	if r := status().GetReboot(); !r.GetAtOnce() || r.GetBootId() != "b2" || time.Until(r.GetDeadline().AsTime()) < 9*time.Minute {
		t.Errorf("recorded reboot = %v, want one at once, of boot b2, with a deadline at least 9 minutes away", r)
	}
	if err := reboot(&provisionrv1.RebootMachineRequest{}); !errs.Is(err, errs.Conflict) {
		t.Errorf("during a reboot: got %v, want Conflict", err)
	}
}

func TestRebootWaitsForAStepThatHasStoppedTheMachinesServices(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 1, nil))
	id := c.addRunningMachine("web", 1)
	c.report(id, &provisionrv1.AgentStatus{BootId: "b1"})
	c.setPhase(id, provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_DEGRADED)
	c.agents.connected = map[string]bool{id: true}
	work := &provisionrv1.MachineWork{Steps: []*provisionrv1.MachineStep{{Run: []string{"migrate"}}}}
	tx := c.store.Begin()
	tx.Put(&provisionrv1.WorkflowRun{
		Metadata: &provisionrv1.Metadata{Name: "flow-1"}, Workflow: "flow", State: runstate.Running, TurnsByDefault: true,
		Spec:  &provisionrv1.WorkflowSpec{Steps: []*provisionrv1.WorkflowStep{{Machines: work}}},
		Steps: []*provisionrv1.StepRun{{Machines: []*provisionrv1.MachineRun{{Id: id, State: runstate.Running}}}},
	})
	c.must(tx.Commit())
	c.store.Publish()
	_, err := provisionrv1.NewMachineServiceClient(c.dialAs(operator)).RebootMachine(t.Context(), &provisionrv1.RebootMachineRequest{Name: "web-1"})
	c.must(err)
	if s := c.store.Read().Machine(id).GetStatus(); s.GetRequestedReboot() == nil || s.GetReboot() != nil {
		t.Errorf("status = %v, want only a request", s)
	}
}

// Safeguard: An unreachable machine is reset through its provider only with --at-once.
func TestRebootOfAnUnreachableMachine(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 1, nil))
	id := c.addRunningMachine("web", 1)
	c.report(id, &provisionrv1.AgentStatus{BootId: "b1"})
	c.setPhase(id, provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_UNREACHABLE)
	c.agents.connected = map[string]bool{}
	client := provisionrv1.NewMachineServiceClient(c.dialAs(operator))
	for _, atOnce := range []bool{false, true} {
		_, err := client.RebootMachine(t.Context(), &provisionrv1.RebootMachineRequest{Name: "web-1", AtOnce: atOnce})
		if recorded := c.store.Read().Machine(id).GetStatus().GetRequestedReboot() != nil; recorded != atOnce || (err == nil) != atOnce {
			t.Errorf("at once %v: got %v, and a recorded request: %v", atOnce, err, recorded)
		}
	}
}
