package planner_test

import (
	"fmt"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// The pool is at generation 2. Each case gives the proof peer.ports of web-1, whose peer is healthy unless it has the same proof.
func TestCutPort(t *testing.T) {
	const failed, proven = provisionrv1.ProofState_PROOF_STATE_FAILED, provisionrv1.ProofState_PROOF_STATE_PROVEN
	neverReached := &provisionrv1.Proof{State: failed, StillServes: true,
		Failure: &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_ENDPOINT, Subject: state.PortsAssumption}}
	for name, tt := range map[string]struct {
		proof             *provisionrv1.Proof
		provenGeneration  uint64
		enforced, peerToo bool
		want              string
	}{
		"after an upgrade":           {proof: neverReached, provenGeneration: 2, want: "ready, warned"},
		"an unrelated change":        {proof: neverReached, provenGeneration: 1, want: "ready, proves 2, warned"},
		"replaced after an upgrade":  {proof: neverReached, want: "ready, proves 2, warned"},
		"a new port":                 {proof: neverReached, provenGeneration: 1, enforced: true, want: "ready, fails"},
		"a new machine":              {proof: neverReached, enforced: true, want: "converging, fails"},
		"nobody can try":             {proof: &provisionrv1.Proof{State: provisionrv1.ProofState_PROOF_STATE_UNPROVABLE}, want: "ready, proves 2"},
		"a published port is lost":   {proof: &provisionrv1.Proof{State: failed}, provenGeneration: 1, want: "degraded, fails"},
		"it is lost on all machines": {proof: &provisionrv1.Proof{State: failed}, provenGeneration: 2, peerToo: true, want: "degraded, fails, serves"},
		"another port is lost":       {proof: &provisionrv1.Proof{State: failed, StillServes: true}, provenGeneration: 2, want: "degraded, fails, serves"},
	} {
		t.Run(name, func(t *testing.T) {
			revision := &provisionrv1.Revision{Pool: "web", Generation: 2}
			s := newScene(2, func(p *provisionrv1.Pool) {
				p.Metadata.Generation, p.Rollout, revision.Spec = 2, &provisionrv1.Rollout{Settled: 2, Members: 2}, p.Spec
			})
			if tt.enforced {
				revision.EnforcedEndpoints = []string{state.PortsAssumption}
			}
			s.tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 1, Spec: revision.Spec, Proven: true})
			s.tx.Put(revision)
			add := func(index uint32, provenGeneration uint64, cut bool) {
				phase := provisionrv1.Phase_PHASE_READY
				if provenGeneration == 0 {
					phase = provisionrv1.Phase_PHASE_CONVERGING
				}
				s.machine(index, phase, func(m *provisionrv1.Machine) {
					m.Status.ProvenGeneration, m.Status.Agent.PoolGeneration, m.Status.Agent.ProvenHash = provenGeneration, 2, new("h")
				}).proof(index, index, proven).proof(index, 3-index, proven)
				if cut {
					proof, id := state.ShallowCopy(tt.proof), fmt.Sprint("m-web-", index)
					proof.Machine, proof.Observer, proof.Assumption = id, id, state.PortsAssumption
					s.tx.Put(proof)
				}
			}
			add(1, tt.provenGeneration, true)
			add(2, 2, tt.peerToo)

			set := s.phases(t)[0].Phase
			got := state.PhaseName(set.GetTo())
			if set.GetProvenGeneration() != 0 {
				got += fmt.Sprint(", proves ", set.GetProvenGeneration())
			}
			if set.GetFailure().GetSubject() == state.PortsAssumption {
				got += ", fails"
			}
			if len(set.GetWarnings()) > 0 {
				got += ", warned"
			}
			if set.GetStillServes() {
				got += ", serves"
			}
			if got != tt.want {
				t.Errorf("got %q, want %q: %v", got, tt.want, set)
			}
		})
	}
}
