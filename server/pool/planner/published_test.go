package planner_test

import (
	"fmt"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A published port that is closed or on the wrong address fails a machine only while the machine is proving a new generation (here 2).
func TestClosedPortCountsOnlyAgainstTheChangeThatClosedIt(t *testing.T) {
	listed := []string{"endpoint.80"}
	for name, tt := range map[string]struct {
		// provenGeneration is 0 for a new machine.
		provenGeneration uint64
		wrongAddress     bool
		// enforced are the endpoints that generation 2 enforces, and open those that were open before it.
		enforced, open []string
		want           string
	}{
		"after an upgrade":          {2, true, nil, nil, "ready, warned"},
		"replaced after an upgrade": {0, true, nil, nil, "ready, proves 2, warned"},
		"without a change":          {2, true, listed, listed, "ready, warned"},
		"a new machine":             {0, true, listed, nil, "converging, fails"},
		"a new machine opens later": {0, false, listed, listed, "ready, proves 2"},
		"a follower":                {1, false, listed, nil, "ready, proves 2"},
		"newly published":           {1, true, listed, nil, "ready, fails"},
		"closed by the change":      {1, false, listed, listed, "ready, fails"},
		"moved by the change":       {1, true, listed, listed, "degraded, fails"},
	} {
		t.Run(name, func(t *testing.T) {
			var spec *provisionrv1.PoolSpec
			s := newScene(1, func(p *provisionrv1.Pool) {
				p.Metadata.Generation, p.Rollout, spec = 2, &provisionrv1.Rollout{Settled: 2, Members: 1}, p.Spec
				spec.Endpoints = []*provisionrv1.PoolEndpoint{{Service: "http", Port: 80}}
			})
			s.tx.PutCluster(&provisionrv1.Cluster{Id: "c", FeatureLevel: state.LevelPublished})
			s.tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 1, Spec: spec, Proven: true})
			s.tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 2, Spec: spec, EnforcedEndpoints: tt.enforced, OpenEndpoints: tt.open})
			phase := provisionrv1.Phase_PHASE_READY
			if tt.provenGeneration == 0 {
				phase = provisionrv1.Phase_PHASE_CONVERGING
			}
			s.machine(1, phase, func(m *provisionrv1.Machine) {
				m.Status.ProvenGeneration, m.Status.Agent.PoolGeneration, m.Status.Agent.ProvenHash = tt.provenGeneration, 2, new("h")
			}).proof(1, 1, provisionrv1.ProofState_PROOF_STATE_PROVEN)
			proof := &provisionrv1.Proof{Machine: "m-web-1", Observer: "m-web-1", Assumption: listed[0]}
			proof.State = provisionrv1.ProofState_PROOF_STATE_PROVEN
			if tt.wrongAddress {
				proof.State = provisionrv1.ProofState_PROOF_STATE_FAILED
				proof.Failure = &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_ENDPOINT, Subject: listed[0]}
			}
			s.tx.Put(proof)

			set := s.phases(t)[0].Phase
			got := state.PhaseName(set.GetTo())
			if set.GetProvenGeneration() != 0 {
				got += fmt.Sprint(", proves ", set.GetProvenGeneration())
			}
			if set.GetFailure().GetSubject() == listed[0] {
				got += ", fails"
			}
			if len(set.GetWarnings()) > 0 {
				got += ", warned"
			}
			if got != tt.want || set.GetStillServes() {
				t.Errorf("got %q, want %q: %v", got, tt.want, set)
			}
		})
	}
}
