package planner_test

import (
	"fmt"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// The pool publishes port 80, and its spec is at generation (version) 2. In every case the port is closed or listens on the wrong
// address. That fails the machine only if generation 2 may be the cause: the machine has not yet been verified ("proven") on it, and
// the generation enforces the port.
func TestClosedPortCountsOnlyAgainstTheChangeThatClosedIt(t *testing.T) {
	listed := []string{"endpoint.80"}
	for name, tt := range map[string]struct {
		// provenGeneration is 0 for a new machine.
		provenGeneration uint64
		wrongAddress     bool // otherwise nothing listens
		// enforced are the endpoints that generation 2 enforces, and open those that were open before it.
		enforced, open []string
		// want is the machine's next phase, followed by whether generation 2 is recorded as proven, a failure is set, and a warning is
		// set.
		want string
	}{
		// A generation that an older release stored enforces no ports, so there is only a warning.
		"after an upgrade":          {provenGeneration: 2, wrongAddress: true, want: "ready, warned"},
		"replaced after an upgrade": {wrongAddress: true, want: "ready, proves 2, warned"},
		// The machine has already proven generation 2, so the change is not the cause.
		"without a change": {provenGeneration: 2, wrongAddress: true, enforced: listed, open: listed, want: "ready, warned"},
		// A wrong address keeps a new machine out of service, but a closed port may still open.
		"a new machine":             {wrongAddress: true, enforced: listed, want: "converging, fails"},
		"a new machine opens later": {enforced: listed, open: listed, want: "ready, proves 2"},
		// The port was closed before the change too.
		"a follower": {provenGeneration: 1, enforced: listed, want: "ready, proves 2"},
		// The change is at fault. The machine leaves service only if an open port has moved to a wrong address.
		"newly published":      {provenGeneration: 1, wrongAddress: true, enforced: listed, want: "ready, fails"},
		"closed by the change": {provenGeneration: 1, enforced: listed, open: listed, want: "ready, fails"},
		"moved by the change":  {provenGeneration: 1, wrongAddress: true, enforced: listed, open: listed, want: "degraded, fails"},
	} {
		t.Run(name, func(t *testing.T) {
			var spec *provisionrv1.PoolSpec
			s := newScene(1, func(p *provisionrv1.Pool) {
				p.Metadata.Generation, p.Rollout, spec = 2, &provisionrv1.Rollout{Settled: 2, Members: 1}, p.Spec
				spec.Endpoints = []*provisionrv1.PoolEndpoint{{Service: "http", Port: 80}}
			})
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
