package planner_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestSupersededMachineIsDiscardedOnce(t *testing.T) {
	for name, c := range map[string]struct {
		predecessor func(*provisionrv1.Machine)
		discard     bool
	}{
		"after one that was discarded":  {func(m *provisionrv1.Machine) { m.Status.Reason = "in other words" }, false},
		"after one that ran":            {func(m *provisionrv1.Machine) { m.Status.ProviderId = "i-1" }, true},
		"after one that failed":         {func(m *provisionrv1.Machine) { m.Status.Evidence = &provisionrv1.BootEvidence{} }, true},
		"after one that a user deleted": {func(m *provisionrv1.Machine) { m.Metadata.Deleted = timestamppb.New(epoch) }, true},
		"after one at another provider": {func(m *provisionrv1.Machine) { m.Spec.Provider = "west" }, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(1, func(p *provisionrv1.Pool) { p.Metadata.Generation, p.Spec.Placement = 2, &provisionrv1.Placement{} })
			s.machine(1, provisionrv1.Phase_PHASE_GONE, func(m *provisionrv1.Machine) {
				m.Metadata.Name, m.Metadata.Created = "m-earlier", timestamppb.New(epoch)
				m.Status = &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_GONE, Since: timestamppb.New(epoch)}
				c.predecessor(m)
			})
			plan := s.machine(1, provisionrv1.Phase_PHASE_PENDING, nil).plan(t, epoch)
			if slices.Contains(plan, "move m-web-1 to terminating: the pool was changed before it was launched") != c.discard {
				t.Errorf("got the plan %q, want the machine discarded: %t", plan, c.discard)
			}
		})
	}
}
