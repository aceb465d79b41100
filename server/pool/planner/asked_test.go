package planner_test

import (
	"slices"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A machine becomes ready only when its agent has reported a passing result (a proof) for every requirement (assumption) of its pool's
// spec. Here the spec requires a time zone and the check "quorum". The pool has one converging machine, whose other proofs pass.
func TestMissingProofIsWaitedFor(t *testing.T) {
	const converging, proven = provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.ProofState_PROOF_STATE_PROVEN
	planWithProofs := func(assumptions ...string) []string {
		s := newScene(1, func(p *provisionrv1.Pool) {
			p.Spec.Timezone, p.Spec.Checks = "UTC", []*provisionrv1.Check{{Name: "quorum"}}
		}).machine(1, converging, nil).proof(1, 1, proven)
		for _, a := range assumptions {
			s.tx.Put(&provisionrv1.Proof{Machine: "m-web-1", Observer: "m-web-1", Assumption: a, State: proven, DesiredHash: "h"})
		}
		return s.plan(t, epoch.Add(10*time.Minute))
	}
	if got := planWithProofs(); len(got) != 0 {
		t.Errorf("with neither proof: got %v, want no actions", got)
	}
	if got := planWithProofs("locale", "check.quorum"); len(got) != 0 {
		t.Errorf("without the time zone's proof: got %v, want no actions", got)
	}
	if got := planWithProofs("timezone"); len(got) != 0 {
		t.Errorf("without the check: got %v, want no actions", got)
	}
	if got := planWithProofs("timezone", "check.quorum"); !slices.Equal(got, []string{"move m-web-1 to ready: every assumption is proven"}) {
		t.Errorf("with both proofs: got %v, want a move to ready", got)
	}
}
