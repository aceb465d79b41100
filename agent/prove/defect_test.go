package prove

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// An unsuccessful proof always has an expectation, a finding and a remedy, even if its function omits them or panics.
func TestUnsuccessfulProofIsAlwaysComplete(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.SampledFrom([]string{"", "x"})
		v := Verdict{
			State:    agentv1.ProofState(rapid.IntRange(1, 3).Draw(t, "state")),
			Expected: text.Draw(t, "expected"), Found: text.Draw(t, "found"), Remedy: text.Draw(t, "remedy"),
		}
		defect := rapid.Bool().Draw(t, "defect")
		p := runProof(agentv1.Proof_OS, "m", func() Verdict {
			if defect {
				panic("cannot be")
			}
			return v
		})
		if p.State != agentv1.ProofState_PROOF_STATE_PROVEN && (p.Expected == "" || p.Found == "" || p.Remedy == "") {
			t.Errorf("not complete: %v", p)
		}
		if defect && (p.State != agentv1.ProofState_PROOF_STATE_UNPROVABLE || !strings.Contains(p.Found, "cannot be")) {
			t.Errorf("after a panic: got %v, want it unprovable with the panic's message", p)
		}
	})
}
