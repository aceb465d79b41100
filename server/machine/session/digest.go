package session

import (
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/proofsum"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// proofsDigest returns a hash of the proofs (check results) that the cluster has stored from the agent that sent r. The first
// acknowledgement of a session carries it, so that a reconnecting agent need not resend its proofs if they hash to the same value.
//
// It returns nil, which matches nothing, in two cases. The first is that a stored proof has failure details. The second is that the
// snapshot does not have r as the agent's latest report, because the snapshot is then not known to be current. If r is overwritten
// later, [Hub.endOverwritten] makes the agent report again.
func proofsDigest(snapshot *state.Snapshot, r *report) []byte {
	machine := r.session.machine
	if !proto.Equal(snapshot.Machine(machine).GetStatus().GetAgent().GetReported(), r.status.GetReported()) {
		return nil
	}
	var stored []*agentv1.Proof
	for p := range snapshot.ProofsBy(machine) {
		if p.Failure != nil {
			return nil
		}
		stored = append(stored, &agentv1.Proof{
			Machine: p.Machine, Assumption: p.Assumption, State: agentv1.ProofState(p.State),
			Expected: p.Expected, Found: p.Found, Remedy: p.Remedy, Holds: p.Holds,
		})
	}
	return proofsum.Of(stored)
}
