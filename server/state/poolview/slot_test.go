package poolview_test

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// A ready machine can get a change without a new generation of its pool. It stays up to date while it is applying the change, but not
// if the change is stuck: because of an operator's hold, a failure, or waiting for its turn to restart a service. It keeps serving in
// every case.
func TestMachineWithAnUnappliedChangeIsNotUpToDate(t *testing.T) {
	type agent = provisionrv1.AgentStatus
	for name, tt := range map[string]struct {
		agent    *agent
		hold     *provisionrv1.Hold
		upToDate bool
	}{
		"held, and has missed nothing":  {agent: &agent{Converged: true}, hold: &provisionrv1.Hold{}, upToDate: true},
		"held, and has missed a change": {agent: &agent{}, hold: &provisionrv1.Hold{}},
		"waits for its turn":            {agent: &agent{Interrupts: []string{"restart web.service"}}},
		"cannot apply a change":         {agent: &agent{Failed: true}},
		"tries a failed change again":   {agent: &agent{Failure: &provisionrv1.Failure{}}},
		"is applying a change":          {agent: &agent{Message: "changing firewall"}, upToDate: true},
		"is repeating its proofs":       {agent: &agent{Converged: true, DesiredHash: "new", ProvenHash: new("old")}, upToDate: true},
	} {
		view := newFixture(&provisionrv1.PoolSpec{}, &status{Phase: ready, Agent: tt.agent, Hold: tt.hold}).view()
		slot, pool := view.Slot(1), view.Status()
		if slot.UpToDate != tt.upToDate || (pool.GetState() == poolview.StateReady) != tt.upToDate {
			t.Errorf("%s: got up to date %t in a pool that is %s, want %t", name, slot.UpToDate, pool.GetState(), tt.upToDate)
		}
		if !slot.Serving || !slot.OnGeneration {
			t.Errorf("%s: got serving %t, on its generation %t, want both", name, slot.Serving, slot.OnGeneration)
		}
	}
}

func TestUnappliedChangeDoesNotHideAFailingCheck(t *testing.T) {
	spec := &provisionrv1.PoolSpec{Checks: []*provisionrv1.Check{{Name: "leader", On: "one"}}}
	s := newFixture(spec, &status{Phase: ready, Agent: &provisionrv1.AgentStatus{Interrupts: []string{"restart web.service"}}})
	if got := s.view().Status(); got.GetState() != poolview.StateDegraded {
		t.Errorf("got %v, want the pool degraded because it has no leader", got)
	}
}
