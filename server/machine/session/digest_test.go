package session

import (
	"bytes"
	"testing"

	"github.com/provisionr/provisionr/internal/machine/proofsum"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The first acknowledgement in each session has a hash of all proofs (check results) that the server has stored from this agent, so
// that the agent can skip resending them. The agent connects three times, and sends the first proof, the second, and then none.
func TestANewSessionIsToldWhichProofsAreStored(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	proofs := []*agentv1.Proof{
		{Assumption: "dns.forward", Machine: a.id, State: agentv1.ProofState_PROOF_STATE_FAILED, Expected: "x", Found: "y", Remedy: "z"},
		{Assumption: "clock", Machine: a.id, State: agentv1.ProofState_PROOF_STATE_PROVEN},
	}
	for i, step := range []struct{ sent, stored []*agentv1.Proof }{{proofs[:1], proofs[:1]}, {proofs[1:], proofs}, {nil, proofs}} {
		a.mustConnect(m)
		a.send(reportMessage(&agentv1.Report{Sequence: 1, Proofs: step.sent}))
		if got := a.receive(isAck).GetReportAck().GetProofsDigest(); !bytes.Equal(got, proofsum.Of(step.stored)) {
			t.Errorf("session %d: the digest %x is not that of %v", i, got, step.stored)
		}
	}
}
