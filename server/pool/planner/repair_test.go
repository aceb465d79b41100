package planner_test

import (
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// web-1 has lost its agent but still serves. It is restarted if web-2 is ready, but not if a degraded web-2 uses up maxUnavailable.
func TestServingMachineIsRestartedWithinTheBudget(t *testing.T) {
	now := epoch.Add(time.Hour)
	for other, want := range map[provisionrv1.Phase]bool{readyPhase: true, provisionrv1.Phase_PHASE_DEGRADED: false} {
		s := newTurnScene(2, func(*provisionrv1.PoolSpec) {})
		s.machine(1, provisionrv1.Phase_PHASE_UNREACHABLE, func(m *provisionrv1.Machine) {
			m.Status.ProvenGeneration, m.Status.StillServes = 1, true
		}).silent(1, epoch).machine(2, other, nil)
		s.tx.Put(&provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: "web-2"}, Pool: "web", Index: 2, Holder: "m-web-2", Served: true})
		if got := strings.Join(s.plan(t, now), "\n"); strings.Contains(got, "restart m-web-1") != want {
			t.Errorf("beside a machine that is %s: planned %q, want a restart: %v", other, got, want)
		}
	}
}
