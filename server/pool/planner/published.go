package planner

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// judgeEndpoint evaluates the proof that a port in spec.endpoints listens on the right addresses. Unless the verdict is proven, it also
// returns the failure. Other kinds of proof always yield proven. A port can fail only a generation that m has not proven yet and whose
// revision lists the port:
//
//   - A new machine listens on the wrong addresses: refuted. The machine does not enter service.
//   - A port that was open before the change is on the wrong addresses: refuted. The rollout halts and the machine leaves service.
//   - A port that was not known to be open is on the wrong addresses: unmet. The rollout halts and the machine stays in service.
//   - Nothing listens on a port that was open: unmet, because it may open later. The rollout halts at its deadline.
func (p *planner) judgeEndpoint(pool *provisionrv1.Pool, m *provisionrv1.Machine, proof *provisionrv1.Proof) (verdict, *provisionrv1.Failure) {
	name, provenGeneration := proof.GetAssumption(), m.GetStatus().GetProvenGeneration()
	if !state.IsEndpoint(name) || proof.GetHolds() || provenGeneration == pool.GetMetadata().GetGeneration() {
		return proven, nil
	}
	revision := p.Snapshot.CurrentRevision(pool)
	wasOpen := state.Served(m) && slices.Contains(revision.GetOpenEndpoints(), name)
	if proof.GetFailure() != nil && slices.Contains(revision.GetEnforcedEndpoints(), name) {
		f := state.ShallowCopy(proof.GetFailure())
		f.Kind, f.Since = provisionrv1.FailureKind_FAILURE_KIND_PROOF, proof.GetAt()
		if !state.Served(m) || wasOpen && state.Publishes(p.Snapshot.Revision(revision.GetPool(), provenGeneration).GetSpec(), name) {
			return refuted, f
		}
		return unmet, f
	}
	if !wasOpen {
		return proven, nil
	}
	return unmet, &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_CHECK, Subject: name, Since: proof.GetAt(),
		Cause:   proof.GetFound() + ", although this endpoint was open before the change",
		Next:    "make the service listen on that port, or correct or remove its entry in spec.endpoints",
		Command: "provisionr exec " + m.GetSpec().GetSlot() + " -- ss -ltunp",
	}
}
