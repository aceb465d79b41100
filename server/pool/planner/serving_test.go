package planner_test

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// Each case gives the proofs that fail on the only machine of a pool.
//
// Safeguard: A machine that was never ready, or that lacks its data, gets no clients even if no other machine serves.
func TestStandingOfAFailingMachine(t *testing.T) {
	for name, tt := range map[string]struct {
		fails                 []string
		neverReady, upgrading bool
		want                  poolview.Standing
		works                 bool
	}{
		"a check":                       {fails: []string{"check.page"}, want: poolview.LastResort},
		"a service":                     {fails: []string{"services"}, want: poolview.LastResort},
		"a gate":                        {fails: []string{"check.in-sync"}, want: poolview.InService},
		"a gate and another proof":      {fails: []string{"check.in-sync", "repositories"}, want: poolview.InService},
		"a gate and a check":            {fails: []string{"check.in-sync", "check.page"}, want: poolview.LastResort},
		"another proof":                 {fails: []string{"repositories"}, want: poolview.InService, works: true},
		"a check, without its disk":     {fails: []string{"check.page", "filesystems"}},
		"half of a dump":                {fails: []string{"data"}},
		"a service, without its data":   {fails: []string{"services", "startup"}},
		"a check of a new machine":      {fails: []string{"check.page"}, neverReady: true},
		"a gate of a new machine":       {fails: []string{"check.in-sync"}, neverReady: true},
		"a check, before the new level": {fails: []string{"check.page"}, upgrading: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(1, func(p *provisionrv1.Pool) {
				p.Spec.Checks = []*provisionrv1.Check{{Name: "page"}, {Name: "in-sync", GateOnly: true}}
			})
			cluster := &provisionrv1.Cluster{FeatureLevel: state.LevelSafeDefaults}
			if tt.upgrading {
				cluster.FeatureLevel--
			}
			s.tx.PutCluster(cluster)
			s.machine(1, provisionrv1.Phase_PHASE_READY, func(m *provisionrv1.Machine) {
				m.Status.ProvenGeneration, m.Status.Agent.ProvenHash = 1, new("h")
				if tt.neverReady {
					m.Status.Phase, m.Status.ProvenGeneration = provisionrv1.Phase_PHASE_CONVERGING, 0
				}
			})
			for _, assumption := range tt.fails {
				s.tx.Put(&provisionrv1.Proof{
					Machine: "m-web-1", Observer: "m-web-1", Assumption: assumption, State: provisionrv1.ProofState_PROOF_STATE_FAILED,
				})
			}

			set := s.phases(t)[0].Phase
			m := &provisionrv1.Machine{Status: &provisionrv1.MachineStatus{
				Phase: set.GetTo(), StillServes: set.GetStillServes(), LastResort: set.GetLastResort(), FailsGate: set.GetFailsGate(),
			}}
			if got := poolview.StandingOf(m); got != tt.want || poolview.Works(m) != tt.works {
				t.Errorf("got standing %d and works %t, want %d and %t: %v", got, poolview.Works(m), tt.want, tt.works, set)
			}
		})
	}
}
