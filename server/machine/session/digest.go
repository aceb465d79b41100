package session

import (
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/proofsum"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// proofsDigest returns the digest of the stored proofs that the agent of report r has made, or nil if one of them has a Failure. It
// also returns nil unless r is the agent's latest report in the snapshot, because only then is the snapshot known to be current, and
// [Hub.endOverwritten] will notice if the report is lost later.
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
