package planner

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// judgeEndpoint returns what the proof of a published port means for a machine, with the objection unless that is proven. Any other
// proof gives proven. A port counts only against a generation that the machine has yet to prove, and whose revision lists the port:
//
//	it is on wrong addresses, on a new machine           refuted: the machine does not enter service
//	it was open, and is now on wrong addresses           refuted: the rollout halts, and the machine leaves service
//	it was not known to be open, and is on wrong ones    unmet: the rollout halts, and the machine stays
//	it was open, and now nothing listens                 unmet, since it may open later; the rollout halts at its deadline
func (p *planner) judgeEndpoint(pool *provisionrv1.Pool, m *provisionrv1.Machine, proof *provisionrv1.Proof) (verdict, *provisionrv1.Failure) {
	name, had := proof.GetAssumption(), m.GetStatus().GetProvenGeneration()
	if !state.IsEndpoint(name) || proof.GetHolds() || had == pool.GetMetadata().GetGeneration() {
		return proven, nil
	}
	revision := p.Snapshot.CurrentRevision(pool)
	wasOpen := state.Served(m) && slices.Contains(revision.GetOpenEndpoints(), name)
	if proof.GetFailure() != nil && slices.Contains(revision.GetEnforcedEndpoints(), name) {
		f := state.ShallowCopy(proof.GetFailure())
		f.Kind, f.Since = provisionrv1.FailureKind_FAILURE_KIND_PROOF, proof.GetAt()
		if !state.Served(m) || wasOpen && state.Publishes(p.Snapshot.Revision(revision.GetPool(), had).GetSpec(), name) {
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
