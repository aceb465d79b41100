package session

import (
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/proofsum"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// proofsDigest returns the digest of the stored proofs of a report's agent. It is nil unless that report is the snapshot's newest: only
// then is the snapshot current, and [Hub.endOverwritten] notices a later loss.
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
